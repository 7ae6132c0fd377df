"""What a command prints, and how it ends. Open command.py first.

command.py          runs a command, and turns errors and signals into exit codes
warning_signals.py  treats a cluster scheduler's warning signals like SIGTERM
terminal.py         log lines and other text for people
once.py             prints a line only once in a command
progress.py         progress bars
"""
