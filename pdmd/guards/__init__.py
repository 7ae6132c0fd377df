"""Checks what a user hands to the Trainer, so that a mistake does not train a wrong student in silence.

trainer_checks.py  checks the Trainer's arguments
overrides.py       calls the methods that a subclass may override, and checks their results
"""
