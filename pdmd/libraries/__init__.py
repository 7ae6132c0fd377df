"""pdmd as a guest in the user's environment, whose libraries may be missing or old. Importing this folder loads none of
them.

requirements.py  the table of what each feature needs, and the refusal of a feature that lacks it
installed.py     which versions are there, and the command that adds one without replacing others
differences.py   what differs between the supported versions
"""
