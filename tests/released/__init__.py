"""Tests of the package as it is installed, and of what earlier versions offered and stored."""
