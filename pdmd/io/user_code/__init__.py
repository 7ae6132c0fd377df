"""Runs a user's Python file, in which a teacher, a trainer or a metric is defined. Open python_file.py first.

function_name.py    the form FILE.py:NAME, in which a user names a function
python_file.py      runs such a file
python_imports.py   follows the file's imports, to notice when the code behind a cached result changes
module_clash.py     refuses two such files that need different modules of the same name
"""
