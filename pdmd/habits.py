"""Hints for people who type another tool's command, option or setting from habit, such as `pdmd eval`.

pdmd does not accept these names. Each table maps a name to the text that the error message offers instead.
commands/pointers.py looks up commands and options here, and config.py looks up settings.
"""

#: What to run in place of other tools' commands.
OTHER_COMMANDS = {
    **dict.fromkeys(["eval", "evaluate", "benchmark"], "pdmd bench to measure a model, or pdmd compare to gate it"),
    **dict.fromkeys(["generate", "infer", "inference", "predict"], "pdmd sample"),
    **dict.fromkeys(["distill", "distil", "fit", "finetune"], "pdmd train"),
}
#: What to give in place of other tools' options, by command. `pdmd train` also knows each setting as an option.
OTHER_OPTIONS = {
    "train": {
        **dict.fromkeys(["config", "config_file", "config_path", "cfg"], "--recipe FILE.toml, or --set KEY=VALUE"),
        **dict.fromkeys(["model", "pretrained_model_name_or_path"], "--teacher MODEL"),
        "output_dir": "--out DIR",
    },
    "bench": {
        **dict.fromkeys(["videos_path", "videos", "images"], "--media DIR"),
        **dict.fromkeys(["output_path", "output_dir"], "--out DIR"),
        **dict.fromkeys(["dimension", "task", "tasks"], "--suite NAME, such as motion or diversity"),
        "config": "options, such as --suite and --model; a model's settings can stand in its pdmd.json",
    },
    "compare": {
        "videos_path": "both folders as arguments: pdmd compare BASE STUDENT",
        "config": "--gates FILE.toml",
    },
}
#: What to set in place of other trainers' settings. Suggesting the most similar spelling would mislead here: for
#: `height`, it would be `weight`.
OTHER_TRAINERS_NAMES = {
    **dict.fromkeys(["height", "width", "resolution", "image_size"], 'sizes, as in sizes=["480x832"] (HEIGHTxWIDTH)'),
    **dict.fromkeys(["max_train_steps", "num_train_steps", "train_steps", "max_steps"], "generator_steps"),
    **dict.fromkeys(["train_batch_size", "batch_size"], "batch, which counts an update's samples on all processes"),
    **dict.fromkeys(["rank", "lora_rank"], "student_rank, or fake_rank for the critic"),
    **dict.fromkeys(["lora_alpha", "network_alpha"], "student_alpha, or fake_alpha for the critic"),
    **dict.fromkeys(["checkpointing_steps", "save_steps"], "checkpoint_every"),
    "learning_rate": "lr, or fake_lr for the critic",
    "lr_warmup_steps": "lr_decay for a short warm-up and then a linear decay; the warm-up's length is not a setting",
    "ema_decay": "ema",
    "flow_shift": "shift for the sampling steps, or t_shift for t in training",
    "adam_beta1": "beta1",
    "adam_beta2": "beta2",
    "gradient_accumulation_steps": "accumulate, which splits the batch and does not enlarge it",
    "gradient_checkpointing": "checkpointing",
    "mixed_precision": "dtype",
    "checkpoints_total_limit": "keep",
    "validation_steps": "probe_every",
    "num_frames": "frames",
    "num_inference_steps": "steps",
    "guidance_scale": "guidance",
    "pretrained_model_name_or_path": "teacher",
}
#: Other trainers' settings whose values cannot be changed in pdmd.
FIXED_SETTINGS = {
    **dict.fromkeys(
        ["weight_decay", "adam_weight_decay", "wd"],
        "the weight decay is fixed at 0; leave it out, or override make_optimizer (docs/extend.md)",
    ),
    **dict.fromkeys(
        ["max_grad_norm", "grad_clip", "clip_grad", "clip_grad_norm", "gradient_clipping", "gradient_clip_val"],
        "the gradient's norm is always clipped at 1; leave it out",
    ),
}
