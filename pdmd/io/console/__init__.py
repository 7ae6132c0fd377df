"""What a command prints, and how it ends. Open command.py first.

command.py   runs a command, and turns errors and signals into exit codes
terminal.py  log lines and other text for people
once.py      prints a line only once in a command
progress.py  progress bars
"""
