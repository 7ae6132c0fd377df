"""The names of a run's settings. pdmd/config.py gives them their values, from pdmd/recipes/ and the user's options.

training_settings.py  defines Config, which has every setting with its default and its meaning
habits.py             hints for people who type another tool's setting, option or command
"""
