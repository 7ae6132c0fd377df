"""pdmd as a person uses it: installed, with an empty home, and typed into a terminal of 80 columns.

manual       finds the commands in the manual, shortens them, and lists why some are not run
terminal     types a command into a pseudo-terminal, and reads its screen
screens      what each command has to show
stand_ins    the tiny models and files that take the place of those in the manual

test_rehearsal.py runs the commands with `--device cuda` unchanged, on a simulated card and without a terminal.
"""
