"""Every figure of memory, disk, time and money in the manual, and what vouches for it. test_figures.py checks them.

A figure is in one of three lists: ESTIMATES, CHECKED_ELSEWHERE or NOT_ESTIMATES. Line breaks do not matter in any.
"""

WAN = "Wan-AI/Wan2.1-T2V-1.3B-Diffusers"
WAN_A14B = "Wan-AI/Wan2.2-T2V-A14B-Diffusers"
WAN_I2V = "Wan-AI/Wan2.2-I2V-A14B-Diffusers"
SMALLER = "--set offload=true --set student_rank=8 --set fake_rank=8 --set pool=64"
SHORTER = "--set sizes=[480x832] --set frames=81"

#: The commands whose dry runs the manual quotes. `student` stands for a four-step student of Wan2.1-1.3B, and `sdxl`
#: and `ltx` for pipelines of the published sizes.
COMMANDS = {
    "wan": f"train --teacher {WAN}",
    "wan_on_8": f"train --teacher {WAN} --gpus 8",
    "wan_trial": f"train --teacher {WAN} --set generator_steps=4",
    "wan_49": f"train --teacher {WAN} --set frames=49 --set generator_steps=720",
    "wan_full": f"train --teacher {WAN} --student full",
    "wan_keep": f"train --teacher {WAN} --set keep=9",
    "wan_sgts": f"train --teacher {WAN} --method sgts",
    "wan_14b_on_16": "train --teacher wan2.1-14b --gpus 16",
    "a14b": f"train --teacher {WAN_A14B}",
    "a14b_trajectory": f"train --teacher {WAN_A14B} --method trajectory",
    "a14b_sgts": f"train --teacher {WAN_A14B} --method sgts",
    "a14b_sgts_on_2": f"train --teacher {WAN_A14B} --method sgts --gpus 2",
    "i2v": f"train --teacher {WAN_I2V}",
    "z_image": "train --teacher Tongyi-MAI/Z-Image",
    "small_klein": "train --teacher flux.2-klein-base-9b --set offload=true --set student_rank=8",
    "small_i2v": f"train --teacher {WAN_I2V} {SMALLER}",  # the largest of the 14B models
    "small_5b": f"train --teacher wan2.2-ti2v-5b-i2v {SMALLER} {SHORTER}",  # it needs more than text to video
    "paper_sgts": "train --recipe paper-wan2.2-t2v --method sgts --gpus 64",
    "paper_phased": "train --recipe paper-wan2.2-t2v --method phased --gpus 64",
    "sdxl": "train --teacher sdxl",
    "ltx": "train --teacher ltx --method phased --set sizes=[512x704,704x512]",
    "motion": "bench --suite motion --model student --with-teacher",
    "diversity": "bench --suite diversity --clips --model student --with-teacher",
    "teacher_motion": f"bench --suite motion --model {WAN}",
    "teacher_4_seeds": f"bench --suite motion --model {WAN} --seeds 4",
    "a14b_motion": f"bench --suite motion --model {WAN_A14B}",
    "qwen_diversity": "bench --suite diversity --model Qwen/Qwen-Image",
}

#: The passages of each page that quote a dry run. A field names one of COMMANDS, and a figure of its dry run, which
#: is an attribute of `Training` or of `Benchmark` in test_figures.py.
ESTIMATES = {
    "README.md": [
        "takes an estimated {wan.hours:.0f} hours and costs {wan.dollars:.0f} dollars",
        "take {motion.hours:.1f} and {diversity.hours:.1f} hours and cost {motion.dollars:.0f} and "
        "{diversity.dollars:.0f} dollars",
    ],
    "docs/ci.md": ["takes an estimated {teacher_4_seeds.hours:.0f} hours on an H100"],
    "docs/environment.md": [
        "{teacher_motion.samples:.0f} GB for each model and seed of `motion`",
        "most of the run's {wan.run_folder:.0f} GB",
        "{wan.embeddings:.0f} GB of embeddings",
        "{wan.download:.0f} GB for the teacher",
    ],
    "docs/findings.md": ["it saves little memory: {a14b_trajectory.memory:.0f} GB against {a14b.memory:.0f}"],
    "docs/models.md": [
        "take {a14b_motion.hours:.0f} hours, or {a14b_motion.dollars:.0f} dollars",
        "costs {qwen_diversity.dollars:.2f} dollars for Qwen-Image",
    ],
    "docs/monitor.md": ["an estimated {wan_keep.disk:.0f} GB of disk instead of {wan.disk:.0f}"],
    "docs/own-family.md": ["costs an estimated {ltx.dollars:.0f} dollars"],
    "docs/paper.md": [
        "Each of the two trainings costs an estimated {paper_sgts.dollars:,.0f} dollars",
        "Each of the two trainings costs an estimated {paper_phased.dollars:,.0f} dollars",
    ],
    "docs/paper-tables.md": ["SGTS, which costs an estimated {wan_sgts.dollars:.0f} dollars"],
    "docs/pipelines.md": [
        "an estimated {sdxl.minutes:.0f} minutes on an H100, and costs about {sdxl.dollars:.0f} dollars"
    ],
    "docs/teachers.md": [
        "on one H100 at {wan.price:.2f} dollars an hour",
        "| FLUX.2-klein-base-9B | {small_klein.card} GB | `offload=true`, `student_rank=8` |",
        "| Wan's 14B models | {small_i2v.card} GB | `offload=true`, `student_rank=8`, `fake_rank=8`, `pool=64` |",
        "| Wan2.2 TI2V-5B | {small_5b.card} GB | the same four",
        "takes an estimated {wan_on_8.hours:.1f} hours, and costs {wan_on_8.dollars:.0f} dollars",
        "costs an estimated {wan_14b_on_16.dollars:.0f} dollars on 16 H100s",
        "The run costs an estimated {wan_on_8.dollars:.0f} dollars",
    ],
    "docs/train.md": [
        "fits on a GPU of {wan.card} GB, and takes an estimated {wan.hours:.0f} hours on one H100, or "
        "{wan.dollars:.0f} dollars",
        "The four updates cost about {wan_trial.dollars:.0f} dollar,",
        "This run costs an estimated {z_image.dollars:.0f} dollars",
        "It needs a GPU of {a14b.card} GB, and costs an estimated {a14b.dollars:.0f} dollars",
        "`trajectory` then needs an estimated {a14b_trajectory.memory:.0f} GB, and still fits on one GPU of "
        "{a14b_trajectory.card} GB",
        "`sgts` needs {a14b_sgts.memory:.0f} GB, or two GPUs of {a14b_sgts_on_2.card} GB",
        "This run needs a GPU of {i2v.card} GB, and costs an estimated {i2v.dollars:.0f} dollars",
        "twice as many updates, and costs an estimated {wan_49.dollars:.0f} dollars",
        "needs an estimated {wan_full.memory:.0f} GB instead of {wan.memory:.0f}",
    ],
}

#: The paragraphs and tables that another test compares with a dry run: their page, their first words, and that test.
CHECKED_ELSEWHERE = [
    (
        "README.md",
        "You need up to",
        "sample/test_bench_dry_run.py::test_readme_has_the_disk_space_that_the_dry_runs_state",
    ),
    (
        "docs/models.md",
        "| suite | clips",
        "sample/test_bench_dry_run.py::test_the_manual_has_the_cost_of_readmes_commands",
    ),
    (
        "docs/paper.md",
        "| recipe | method",
        "train/test_paper_recipes.py::test_a_recipe_fits_64_cards_and_costs_what_the_page_says",
    ),
    (
        "docs/teachers.md",
        "| teacher | smallest GPU",
        "docs/test_teachers_page.py::test_the_page_has_the_dry_runs_figures",
    ),
    ("docs/teachers.md", "$ pdmd train", "docs/test_figures.py::test_the_manuals_screen_of_a_dry_run_is_real"),
]

#: The figures that no dry run gives, by their reason and their page.
NOT_ESTIMATES = {
    "the size of a card": {
        "docs/glossary.md": ['sold with "24 GB"'],
        "docs/teachers.md": ["An A100 of 80 GB"],
    },
    "the size of a download or an installation": {
        "README.md": ["downloads 230 MB"],
        "docs/commands.md": ["take 272 MB for motion and 1.7 GB for diversity", "17 GB"],
        "docs/install.md": ["then takes 2 GB", "takes 0.5 GB"],
        "docs/weights.md": ["downloads 553 MB"],
    },
    "a limit that pdmd or another program sets": {
        "docs/environment.md": ["up to 4 GB of frames", "a run of more than an hour"],
        "docs/files.md": ["under 20 MB"],
        "docs/github.md": ["GitHub's limit of 6 hours"],
        "docs/resume.md": ["after 30 minutes"],
        "docs/settings.md": ["after 30 minutes", "a run of more than an hour"],
        "docs/weights.md": ["at least 20 GB"],
    },
    "a time that was measured on a CPU, or extrapolated from such a time": {
        "README.md": ["7 CPU minutes", "about 10 minutes on two cores"],
        "docs/cifar.md": ["about two hours of one core"],
        "docs/measure.md": ["about 9 minutes of one core"],
        "docs/weights.md": ["about 9 minutes of one core, and RAFT about five days"],
    },
}
