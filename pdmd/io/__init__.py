"""How pdmd deals with files, the network, the terminal and the program that calls it. Both the trainer and the
benchmark use these modules, and nothing here knows about diffusion. Open files.py first.

Files
    files.py            atomic writes, locked folders, the cache folder, paths, and decoding of text
    outputs.py          which files a command may delete or overwrite, and how other files are moved aside
    markers.py          how pdmd recognises the files that it has written
    compat.py           how it recognises the reports of early versions, which have no marker
    checksums.py        checksums of files and folders
    csv_file.py         CSV files that spreadsheets open safely
    strict.py           turns parsed JSON and TOML into dataclasses, with one-line errors
    records.py          names what differs between two records, such as the settings of two runs
Downloads
    hub.py              the Hugging Face hub: commits and downloads
    hub_failures.py     what the hub's errors mean
    hub_cache.py        keeps wrong files out of the hub's cache
    download.py         downloads a file from any other server
    retries.py          repeats the requests of both after transient errors
    proxies.py          names a proxy or a certificate that is at fault
    file_formats.py     tells a downloaded file from a filter's web page
The terminal
    command.py          runs a command, and turns errors and signals into exit codes
    warning_signals.py  treats a cluster scheduler's warning signals like SIGTERM
    progress.py         progress bars
    terminal.py         log lines and other text for people
    once.py             prints a line only once in a command
The caller's Python program
    arguments.py        converts the arguments of pdmd's public functions
    modes.py            protects the caller's torch modes and global random generators
A user's Python file
    function_name.py    the form FILE.py:NAME, in which a user names a function
    python_file.py      runs such a file
    python_imports.py   follows the file's imports
    module_clash.py     refuses two such files that need different modules of the same name
    reached_imports.py  tells whether the import of such a module would really run
"""
