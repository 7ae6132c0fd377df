"""The programs behind the sessions of noxfile.py that train students. nox installs pdmd, and then runs one of them.

They use pdmd only through its commands, and import only the standard library.

quickstart.py  the paper's result on the toy `pans`
demo.py        a short recipe on a tiny Wan pipeline, judged as CI would
regression.py  the default students against their baselines and teachers
collapsed.py   its control for diversity
live_page.py   the students of the website's live page
commands.py    runs pdmd's commands for all of them
"""
