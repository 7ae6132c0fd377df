"""Hints for people who type another tool's command, option or setting from habit, such as `pdmd eval`.

pdmd does not accept these names. Each table maps a name to the text that the error message offers instead. The settings
are those of diffusers' training scripts, musubi-tuner and ai-toolkit, and names that pdmd's own manual suggests.
"""

from collections.abc import Collection

from pdmd.errors.spelling import likely_meant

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
        **dict.fromkeys(["model", "pretrained_model_name_or_path", "dit"], "--teacher MODEL"),
        **dict.fromkeys(["output", "output_dir", "output_name", "training_folder"], "--out DIR"),
        **dict.fromkeys(["num_processes", "num_gpus", "nproc_per_node"], "--processes N"),
        "resume_from_checkpoint": "--resume, and the run's folder as --out DIR",
        "critic": "--fake full or --fake lora",
        "gpu": "--device cuda, or a particular GPU such as --device cuda:1",
    },
    "sample": {
        "model": "the model as an argument: pdmd sample MODEL",
        "seeds": "--seed N once for each seed",
    },
    "bench": {
        **dict.fromkeys(["videos_path", "videos", "images"], "--media DIR"),
        **dict.fromkeys(["output_path", "output_dir"], "--out DIR"),
        **dict.fromkeys(["dimension", "task", "tasks"], "--suite NAME, such as motion or diversity"),
        "seed": "--seeds N for the number of samples of each prompt; the suite fixes the seeds themselves",
        "prompt": "--prompts FILE, with one prompt in each line",
        "config": "options, such as --suite and --model; a model's settings can stand in its pdmd.json",
    },
    "compare": {
        "videos_path": "both folders as arguments: pdmd compare BASE STUDENT",
        "config": "--gates FILE.toml",
    },
}
#: What to set in place of other trainers' settings.
OTHER_TRAINERS_NAMES = {
    # The manual says "critic", "student" and "validation" where the settings say `fake`, `generator` and `probe`.
    **{f"critic_{name}": f"fake_{name}" for name in ("lr", "lr_width", "rank", "alpha", "experts", "samples")},
    **dict.fromkeys(["critic_learning_rate", "fake_learning_rate", "lr_critic"], "fake_lr"),
    **dict.fromkeys(["critic_updates", "critic_steps", "critic_fits", "fake_steps", "fake_updates"], "fits"),
    **dict.fromkeys(["student_lr", "generator_lr"], "lr"),
    **dict.fromkeys(["updates", "student_updates", "generator_updates"], "generator_steps"),
    **dict.fromkeys(["warm_start_steps", "warm_start_updates"], "warm_start"),
    **dict.fromkeys(["num_steps", "student_steps"], "steps for the sampling steps, or generator_steps for the updates"),
    "critic": "fake",
    "micro_batches": "accumulate",
    # Length, batch and optimiser
    **dict.fromkeys(["max_train_steps", "num_train_steps", "train_steps", "max_steps"], "generator_steps"),
    **dict.fromkeys(["epochs", "num_epochs", "num_train_epochs", "max_train_epochs"], "generator_steps, in updates"),
    **dict.fromkeys(["train_batch_size", "batch_size"], "batch, which counts an update's samples on all processes"),
    **dict.fromkeys(
        ["gradient_accumulation_steps", "gradient_accumulation"],
        "accumulate, which splits the batch and does not enlarge it",
    ),
    **dict.fromkeys(
        ["lr_warmup_steps", "warmup_steps", "lr_scheduler"],
        "lr_decay for a short warm-up and then a linear decay; the warm-up's length is not a setting",
    ),
    **dict.fromkeys(["ema_decay", "use_ema"], "ema, the decay of the average, such as 0.99"),
    "learning_rate": "lr, or fake_lr for the critic",
    "adam_beta1": "beta1",
    "adam_beta2": "beta2",
    "seeds": "seed, one number for each run",
    # Networks
    **dict.fromkeys(["rank", "lora_rank", "network_dim", "linear"], "student_rank, or fake_rank for the critic"),
    **dict.fromkeys(
        ["alpha", "lora_alpha", "network_alpha", "linear_alpha"], "student_alpha, or fake_alpha for the critic"
    ),
    **dict.fromkeys(["pretrained_model_name_or_path", "name_or_path", "model", "dit"], "teacher"),
    **dict.fromkeys(
        ["lora", "lora_path", "base_weights"],
        "teacher_lora to merge a LoRA into the teacher, or student=lora to train a LoRA",
    ),
    **dict.fromkeys(["lora_strength", "lora_scale", "base_weights_multiplier"], "teacher_lora_strength"),
    **dict.fromkeys(["weights", "network_weights"], "start_from for the student's initial weights"),
    "gradient_checkpointing": "checkpointing",
    "mixed_precision": "dtype",
    # Data and sampling
    **dict.fromkeys(["height", "width", "resolution", "image_size"], 'sizes, as in sizes=["480x832"] (HEIGHTxWIDTH)'),
    **dict.fromkeys(
        ["prompt", "instance_prompt", "dataset_name", "dataset_config", "datasets", "train_data_dir", "folder_path"],
        "prompts to a file of prompts; distillation needs no target images or clips",
    ),
    **dict.fromkeys(
        ["flow_shift", "discrete_flow_shift"], "shift for the sampling steps, or t_shift for t in training"
    ),
    **dict.fromkeys(["timestep_sampling", "timestep_type", "weighting_scheme"], "t_shift to train more at high noise"),
    **dict.fromkeys(["num_frames", "target_frames"], "frames"),
    "num_inference_steps": "steps",
    "guidance_scale": "guidance",
    "guidance_scale_2": "guidance_2",
    # Checkpoints and validation
    **dict.fromkeys(
        ["checkpointing_steps", "save_steps", "save_every", "save_every_n_steps", "save_every_n_epochs"],
        "checkpoint_every, in updates",
    ),
    **dict.fromkeys(["checkpoints_total_limit", "save_total_limit", "max_step_saves_to_keep"], "keep"),
    **dict.fromkeys(["keep_checkpoints", "checkpoints_to_keep", "max_checkpoints", "keep_last"], "keep"),
    **dict.fromkeys(["save_last_n_steps", "save_last_n_epochs"], "keep, which counts checkpoints"),
    **dict.fromkeys(["validation_steps", "validation_epochs", "validation_every"], "probe_every, in updates"),
    **dict.fromkeys(["sample_every", "sample_every_n_steps", "sample_every_n_epochs"], "probe_every, in updates"),
    "validate_every": "probe_every",
}
#: Other trainers' settings for which pdmd has no setting.
FIXED_SETTINGS = {
    **dict.fromkeys(
        ["weight_decay", "adam_weight_decay", "wd"],
        "the weight decay is fixed at 0; leave it out, or override make_optimizer (docs/extend.md)",
    ),
    **dict.fromkeys(
        ["max_grad_norm", "grad_clip", "clip_grad", "clip_grad_norm", "gradient_clipping", "gradient_clip_val"],
        "the gradient's norm is always clipped at 1; leave it out",
    ),
    **dict.fromkeys(
        ["optimizer", "optimizer_type", "optimizer_args", "optimizer_params", "use_8bit_adam", "adam_epsilon"],
        "the optimiser is AdamW; leave it out, or override make_optimizer (docs/extend.md)",
    ),
    **dict.fromkeys(
        ["validation_prompt", "validation_prompts", "sample_prompts", "num_validation_images", "sample_steps"],
        "pdmd chooses the samples of the previews itself; to see another sample, run pdmd sample RUN --prompt TEXT",
    ),
    **dict.fromkeys(
        ["blocks_to_swap", "fp8_base", "fp8_scaled", "fp8_t5", "quantize", "low_vram", "offload_inactive_dit"],
        "pdmd neither quantises nor swaps blocks in training; --dry-run shows which settings save memory",
    ),
    # These boundaries are noise levels, whereas the setting `boundary` counts steps.
    **dict.fromkeys(
        ["timestep_boundary", "boundary_ratio", "dit_high_noise"],
        "pdmd takes both of Wan2.2's transformers and their boundary from --teacher; leave it out",
    ),
    **dict.fromkeys(["report_to", "log_with"], "give --report-to wandb or --report-to mlflow"),
    "logging_dir": "a run writes its logs into its own folder; leave it out",
    "trigger_word": "write the trigger word into your prompts, and give their file with --set prompts=FILE",
    "resume_from_checkpoint": "to continue a run, give --resume and the run's folder as --out",
}


def hint_for_setting(key: str, settings: Collection[str]) -> str:
    """Return what to set in place of a `key` that is not among pdmd's `settings`."""
    hints = {name: f"did you mean {name!r}?" for name in settings}
    hints |= {name: f"set {advice}" for name, advice in OTHER_TRAINERS_NAMES.items()}
    hints |= FIXED_SETTINGS
    meant = likely_meant(key, hints)
    return hints[meant[0]] if meant else "docs/settings.md lists all settings"
