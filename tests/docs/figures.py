"""Every figure of memory, disk, time and money in the manual, and what vouches for it. test_figures.py checks them.

A figure is in one of three lists: ESTIMATES, CHECKED_ELSEWHERE or NOT_ESTIMATES. Line breaks do not matter in any.
"""

WAN = "Wan-AI/Wan2.1-T2V-1.3B-Diffusers"
WAN_A14B = "Wan-AI/Wan2.2-T2V-A14B-Diffusers"
WAN_I2V = "Wan-AI/Wan2.2-I2V-A14B-Diffusers"
SMALLER = "--set offload=true --set student_rank=8 --set fake_rank=8 --set pool=64"
SHORTER = "--set sizes=[480x832] --set frames=81"

#: The commands whose dry runs the manual quotes. `sdxl` stands for a pipeline of the published size.
COMMANDS = {
    "wan": f"train --teacher {WAN}",
    "wan_720p": f"train --teacher {WAN} --set sizes=[720x1280]",
    "wan_full": f"train --teacher {WAN} --student full",
    "a14b_sgts": f"train --teacher {WAN_A14B} --method sgts",
    "a14b_sgts_on_2": f"train --teacher {WAN_A14B} --method sgts --gpus 2",
    "small_klein": "train --teacher flux.2-klein-base-9b --set offload=true --set student_rank=8",
    "small_i2v": f"train --teacher {WAN_I2V} {SMALLER}",  # the largest of the 14B models
    "small_5b": f"train --teacher wan2.2-ti2v-5b-i2v {SMALLER} {SHORTER}",  # it needs more than text to video
    "sdxl": "train --teacher sdxl",
    "teacher_motion": f"bench --suite motion --model {WAN}",
    "a14b_motion": f"bench --suite motion --model {WAN_A14B}",
    "qwen_diversity": "bench --suite diversity --model Qwen/Qwen-Image",
}

#: The passages of each page that quote a dry run. A field names one of COMMANDS, and a figure of its dry run, which
#: is an attribute of `Training` or of `Benchmark` in test_figures.py.
ESTIMATES = {
    "docs/gpus.md": [
        "on one H100 at {wan.price:.2f} dollars an hour",
        "| FLUX.2-klein-base-9B | {small_klein.card} GB | `offload=true`, `student_rank=8` |",
        "| Wan's 14B models | {small_i2v.card} GB | `offload=true`, `student_rank=8`, `fake_rank=8`, `pool=64` |",
        "| Wan2.2 TI2V-5B | {small_5b.card} GB | the same four",
        "take {a14b_motion.hours:.0f} hours, or {a14b_motion.dollars:.0f} dollars",
        "costs {qwen_diversity.dollars:.2f} dollars for Qwen-Image",
        "{teacher_motion.samples:.0f} GB for each model and seed of `motion`",
    ],
    "docs/models.md": [
        "an estimated {sdxl.minutes:.0f} minutes on an H100, and costs about {sdxl.dollars:.0f} dollars"
    ],
    "docs/train.md": [
        "needs an estimated {a14b_sgts.memory:.0f} GB, or two GPUs of {a14b_sgts_on_2.card} GB",
        "needs an estimated {wan_720p.memory:.0f} GB and {wan_720p.dollars:.0f} dollars",
        "needs an estimated {wan_full.memory:.0f} GB.",
    ],
}

#: The paragraphs and tables that another test compares with a dry run: their page, their first words, and that test.
CHECKED_ELSEWHERE = [
    ("docs/export.md", "A LoRA is stored", "docs/test_gpus_page.py::test_the_manual_has_the_sizes_of_the_loras"),
    (
        "docs/gpus.md",
        "| suite | clips",
        "sample/test_bench_dry_run.py::test_the_manual_has_the_cost_of_readmes_commands",
    ),
    ("docs/gpus.md", "| teacher | smallest GPU", "docs/test_gpus_page.py::test_the_page_has_the_dry_runs_figures"),
    (
        "docs/methods.md",
        "| recipe | method",
        "train/test_paper_recipes.py::test_a_recipe_fits_64_cards_and_costs_what_the_page_says",
    ),
]

#: The figures that no dry run gives, by their reason and their page.
NOT_ESTIMATES = {
    "the size of a download or an installation": {
        "README.md": ["downloads 230 MB"],
        "docs/install.md": ["installation of 0.5 GB"],
    },
    "a limit that pdmd sets": {
        "docs/files.md": ["up to 12 MB"],
        "docs/metrics.md": ["at least 20 GB"],
        "docs/settings.md": ["after 30 minutes", "a run of more than an hour"],
    },
    "a time that was measured on a CPU, or extrapolated from such a time": {
        "README.md": ["2.5 CPU minutes", "about 10 minutes on two cores", "a quarter of an hour"],
        "docs/metrics.md": ["about 9 minutes of one core, and RAFT about five days"],
        "docs/train.md": ["about two hours of one core"],
    },
}
