"""Files, the terminal and the caller's program. Nothing here knows about diffusion.

files.py        atomic writes, locked folders, the cache folder, decoding of text
outputs.py      which files a command may delete or overwrite, and how the others move aside
markers.py      how pdmd knows its own files; compat.py knows those of earlier versions
strict.py       JSON and TOML into dataclasses, with one-line errors
arguments.py    converts the arguments of public functions
modes.py        torch's modes and the global random generators
checksums.py    hashes of files and folders
hub.py          the Hugging Face hub: commits, downloads, and what its errors mean
download.py     downloads a file from any other server; retries.py repeats the requests of both after transient errors
python_file.py  runs a file that the user names as FILE.py:FUNCTION; python_imports.py follows its imports, and
function_name.py the form FILE.py:NAME, in which a user names such a function
                module_clash.py refuses two such files with different modules of one name, if reached_imports.py
                finds that their import runs
csv_file.py     tables that spreadsheets open safely
progress.py     progress bars
terminal.py     log lines and other text for people
command.py      errors and signals become exit codes; warning_signals.py adds those of a scheduler
"""
