"""Copes with the libraries in the user's environment, which may be missing or old.

Importing this folder loads none of those libraries.

requirements.py  which libraries each feature needs, and the error if one is missing or too old; start here
installed.py     which versions are installed, and the pip command that adds a library without replacing others
differences.py   small functions that hide the differences between the supported versions
"""
