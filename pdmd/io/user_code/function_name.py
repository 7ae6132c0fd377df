"""How a user names a function in a Python file, such as a teacher, a trainer or a metric."""

import re

#: FILE.py:NAME. The first group is the file, and the second is the name.
FUNCTION_NAME = re.compile(r"(.+\.py):(\w+)")
