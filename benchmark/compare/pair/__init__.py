"""Decides which files of a base and a student belong together, and what has to be measured. Start at sides.py.

Nothing is measured yet at this point, so bad input is refused at once.

sides.py    `pair`: finds out whether each path is a folder or a result, and what has to be measured
folders.py  pairs the files of two folders by name, checks the pairs, and prepares --downscale
"""
