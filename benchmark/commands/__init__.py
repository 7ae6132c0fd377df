"""The benchmark's commands. Each command reads its options, checks them, and calls the benchmark. Start with bench.py.

The commands import what they need only when they run, so that `pdmd --help` starts quickly.

bench.py                  `pdmd bench`, which samples models and measures the samples
compare.py                `pdmd compare`, which judges a student against its base
report.py                 `pdmd report`, which puts stored results into one table
history.py                `pdmd history`, which shows stored results over time
prompts.py                `pdmd prompts`, which prints a suite's prompts
sample_prompts.py         `pdmd sample --prompts`, which makes samples as the benchmark does
in_memory.py              `pdmd.bench`, the Python function for `pdmd bench`

The other files help these commands:

bench_options.py          the options of `pdmd bench`
bench_checks.py           refuses bad options before anything is loaded
bench_ignored.py          which options each kind of input ignores
single_images.py          warns before single images are sampled from a student that has learnt only clips
bench_base.py             chooses the base that the models are judged against, and checks the gates
bench_models.py           finds the models that the options name
models.py                 turns them into the list of models to measure, and loads each once
rows.py                   a row of that list before its model is loaded
named_rows.py             the rows of the models that the user has named
added_teacher.py          the row that --with-teacher adds
teacher_advice.py         how to compare a student that was measured without its teacher
undistilled.py            the undistilled teachers, which are the teacher with fewer steps
bench_without_prompts.py  `pdmd bench` for unconditional models and for the toy teacher `mixture`
bench_dry_run.py          prints what a run would cost; dry_run/ makes the estimate
compare_pages.py          where pdmd compare writes its page
earlier_answers.py        removes the files of an earlier `pdmd compare`, so that CI cannot publish them

A model appears in two forms. A ModelSource is what the model's name stands for, and holds no loaded weights. A
LazyModel is a row of the result table, and loads its weights when its turn comes. A "module" is the user's own network,
wrapped in a FlowModel. "Untrained" is the code's word for an undistilled teacher.
"""
