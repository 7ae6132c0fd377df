"""Tests of the package as it is installed, and of what earlier versions stored."""
