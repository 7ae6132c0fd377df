"""No warning hides a wrong result. If the student or the samples would be other than the user meant, pdmd does the
right thing, or refuses before the work. So each warning is listed here, with the reason why the result is still right.
"""

import ast
from collections import Counter
from pathlib import Path

ROOT = Path(__file__).parents[1]
WARNING_FUNCTIONS = {"warn", "warn_once", "warn_on_rank_0", "warn_once_per_command"}

RELAY = "it only prints another function's warning"
NO_EFFECT = "an option has no effect on this input, so the result is the same without it"
RESOURCES = "memory or disk may run out, which ends in an error and never in another student"
QUALITY = "the student is the one that was asked for, and may be poor"
AS_PIPELINE = "the model reads the prompt exactly as its own pipeline does"
AS_BEGUN = "a run of an old release continues as it began, which is what resuming means"
FRAME_RATE = "the frames are right, and only the rate at which they play is a guess"
TRACKER = "only a copy of the log is affected"
READING = "it says how a file or folder was read, and the verdict is about what was read"
DOUBT = "the network runs as it is, and may be poorly trained, but pdmd has found no better way to run it"

#: For each function that warns, the reason of each of its warnings.
KEPT = {
    "benchmark/commands/benching/advice.py:warn_of_single_images": ["the suite that the user named measures images"],
    "benchmark/commands/sample_prompts.py:sample_prompts": [AS_PIPELINE],
    "benchmark/compare/accept.py:accept": ["the user accepts this result by name"],
    "benchmark/features/optional.py:warn_of_failure": ["no student can pass without the network"],
    "benchmark/judge.py:_judged_both_ways": [READING],
    "benchmark/running/ignored_options.py:warn_of_ignored": [NO_EFFECT],
    "benchmark/running/ignored_options.py:warn_of_ignored_weights": [NO_EFFECT],
    "benchmark/running/models.py:_generate_model": [AS_PIPELINE],
    "benchmark/running/networks.py:same_seed_rule": [NO_EFFECT],
    "benchmark/running/preparation.py:_warn_of_unused_files": ["the model takes no images, or an option replaces them"],
    "benchmark/running/request.py:announce": [READING],
    "benchmark/same_seed/assertion.py:_announce": ["a test has written its reference, as the user asked"],
    "benchmark/samples/matching/prompts.py:_match_pattern": [READING],
    "benchmark/scoring/call_user_metrics.py:reduce": ["a user's metric is told that the prompt is unknown"],
    "benchmark/scoring/call_user_metrics.py:warn_of_inputs": ["a user's metric is told that the prompt is unknown"],
    "pdmd/commands/job.py:_resume": [AS_BEGUN],
    "pdmd/commands/repeats.py:check_repeats": ["scripts override a single value on purpose, and the last one counts"],
    "pdmd/commands/sample.py:sample": [AS_PIPELINE],
    "pdmd/commands/training/dropped_settings.py:warn_of_dropped_settings": ["these say how it learns, and not what"],
    "pdmd/commands/training/preflight.py:_advise_longer_prompts": [QUALITY],
    "pdmd/commands/training/preflight.py:_show_costs": [RESOURCES],
    "pdmd/commands/training/preflight.py:_warn_of_distilled_teacher": [QUALITY],
    "pdmd/commands/training/preflight.py:before_loading": [RESOURCES],
    "pdmd/commands/training/report_to.py:_warn_of_old_client": [TRACKER],
    "pdmd/commands/training/request.py:warn_on_rank_0": [RELAY],
    "pdmd/errors/__init__.py:warn_once": [RELAY],
    "pdmd/guards/trainer_checks.py:_warn_of_default_shift": [QUALITY],
    "pdmd/sample/load.py:_check_differences": [DOUBT],
    "pdmd/sample/resolve.py:resolve": [FRAME_RATE],
    "pdmd/teachers/adapters/adapter_report.py:_report_scale": ["the file states no other scale than the one used"],
    "pdmd/teachers/adapters/lora_routing.py:report_routing": ["two files go to the two experts, as the manual says"],
    "pdmd/train/data/training_prompts.py:_read_prompts": [AS_PIPELINE],
    "pdmd/train/data/training_prompts.py:_warn_about_captions": [AS_PIPELINE],
    "pdmd/train/memory/sizes.py:read_size": [RESOURCES],
    "pdmd/train/preparation.py:_warn_about_teacher": [DOUBT],
    "pdmd/train/preparation.py:prepare": [FRAME_RATE],
    "pdmd/train/preparing/checks.py:check_without_weights": [FRAME_RATE, DOUBT],
    "pdmd/train/saved_state/checkpoints.py:find_checkpoint": ["the user has named the folder of checkpoints"],
    "pdmd/train/students/checkpoint_student.py:_write_student": ["the user has named this early checkpoint"],
    "pdmd/train/trackers.py:_warn_of_failure": [TRACKER],
    "pdmd/train/validating/spread.py:report_spread": [QUALITY],
    "pdmd/train/validating/validation.py:_remove_best_unless_better": [QUALITY],
    "pdmd/train/validating/validation.py:_validate": [QUALITY],
    "pdmd/train/validating/validation.py:_warn_of_diverging_critic": [QUALITY],
    "pdmd/train/validating/validation.py:_warn_or_stop": [QUALITY],
    "pdmd/upgrade/prompts.py:prompts_of_file": [AS_BEGUN],
}


def functions_that_warn(node: ast.AST, function: str = "") -> list[str]:
    """Return the name of the innermost function around each call of a warning function."""
    names = []
    if isinstance(node, ast.FunctionDef):
        function = node.name
    if isinstance(node, ast.Call) and ast.unparse(node.func).rpartition(".")[2] in WARNING_FUNCTIONS:
        names.append(function)
    for child in ast.iter_child_nodes(node):
        names += functions_that_warn(child, function)
    return names


def test_each_warning_has_a_reason_why_the_result_is_right() -> None:
    counts: Counter[str] = Counter()
    for file in *ROOT.glob("pdmd/**/*.py"), *ROOT.glob("benchmark/**/*.py"):
        source = file.read_text(encoding="utf-8")
        if "warn" in source:
            path = file.relative_to(ROOT).as_posix()
            counts.update(f"{path}:{name}" for name in functions_that_warn(ast.parse(source)))
    assert counts == {place: len(reasons) for place, reasons in KEPT.items()}
