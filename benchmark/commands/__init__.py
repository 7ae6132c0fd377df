"""The benchmark's commands, one file each: bench.py, compare.py, history.py, prompts.py, report.py and reproduce.py.
The options of `pdmd bench` are in bench_options.py, their checks in bench_checks.py, its dry run in bench_dry_run.py,
and its models without prompts in bench_without_prompts.py. earlier_answers.py removes what an earlier
`pdmd compare` left.

They import what they need only when they run, so that `pdmd --help` starts quickly.
"""
