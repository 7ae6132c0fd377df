"""The benchmark's commands. Each command reads its options, checks them, and calls the benchmark. Start with bench.py.

bench.py            `pdmd bench`, which samples models and measures the samples
benching/           its details: its options, its checks, the rows of its table, and its dry run
in_memory.py        `pdmd.bench`, the Python function for `pdmd bench`
compare.py          `pdmd compare`, which judges a student against its base
compare_pages.py    where it writes its page, and which earlier files it removes
verdict_options.py  the options for the exit code of both commands
report.py           `pdmd report`, which puts stored results into one table
history.py          `pdmd history`, which shows stored results over time
prompts.py          `pdmd prompts`, which prints a suite's prompts
sample_prompts.py   `pdmd sample --prompts`, which makes samples as the benchmark does

The commands import what they need only when they run, so that `pdmd --help` starts quickly.
"""
