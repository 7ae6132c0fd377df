"""The command `pdmd export`. It finds the student, and turns the results of --result into tables for the model card.
pdmd/export/ writes the files."""

from pathlib import Path
from typing import Annotated

import typer

from pdmd.commands import shared_options as shared
from pdmd.errors import MissingModuleError, UserError, visible


def export(
    context: typer.Context,
    model: Annotated[
        str,
        typer.Argument(
            metavar="RUN", help="The student to export: the folder of a finished run, a checkpoint or a student."
        ),
    ],
    to: Annotated[Path, typer.Argument(metavar="DIR", help="The new folder to write.")],
    format: Annotated[
        str, typer.Option(help="What to write: diffusers, lora or onnx, as described above.")
    ] = "diffusers",
    result: Annotated[
        list[Path] | None,
        typer.Option(
            metavar="FILE",
            help="Put the student's measurements into the model card. Give a result.json that pdmd bench wrote for "
            "this student. Repeat the option for each suite.",
        ),
    ] = None,
    device: Annotated[
        str, typer.Option(help=f"Where the student's LoRA is merged into the teacher's weights: {shared.DEVICES}.")
    ] = "cpu",
    dtype: Annotated[
        str,
        typer.Option(
            help="The precision of the weights: float32, or bfloat16 for files of half the size. Choose bfloat16 for a "
            "pipeline that will run in bfloat16, because pdmd rounds in a way that preserves a small LoRA."
        ),
    ] = "float32",
    teacher: Annotated[str | None, typer.Option(metavar="FOLDER", help=shared.MOVED_TEACHER)] = None,
) -> None:
    """Export a student for diffusers, ComfyUI or onnxruntime.

    There are three formats:

    \b
      diffusers  a whole pipeline, with the student's weights merged in
      lora       LoRA files to apply to the teacher, in ComfyUI or diffusers
      onnx       graphs for onnxruntime and browsers, for tiny Wan models

    The format lora needs a student that was trained as a LoRA. It writes files for each of the student's networks.

    A pipeline and LoRA files come with a model card, README.md. Sample with the code in that card, which sets the
    student's noise levels and networks. Without that code, diffusers makes worse samples (docs/export.md).
    """
    from pdmd.export.formats import check, find_measured, not_a_pipeline
    from pdmd.export.formats import export as export_student
    from pdmd.io.console.progress import announce
    from pdmd.teachers import compute_in
    from pdmd.train.run_names import warn_of_newer_runs
    from pdmd.train.students.trained import check_is_used, find_trained, read_teacher_option

    check(model, to, format)
    if format == "onnx" and (result or dtype != "float32"):
        raise UserError("--format onnx: graphs are float32 and have no model card; leave out --dtype and --result")
    compute = compute_in(device, dtype)
    announce(f"exporting {model}")

    from pdmd.benchmark.render.text import for_model_card
    from pdmd.benchmark.results.saved import locate
    from pdmd.benchmark.results.schema import load_all

    own_teacher, moved = read_teacher_option(teacher)
    if own_teacher:
        raise not_a_pipeline(model)
    try:
        source = find_trained(model, device, moved=moved)
    except MissingModuleError as error:  # giving the module would not help
        raise not_a_pipeline(model) from error
    check_is_used(moved, [source])
    warn_of_newer_runs([model])

    # Make a table from each result file. A file may hold several models, and only this student's numbers are taken.
    tables = []
    for path in dict.fromkeys(result or []):
        results = load_all(locate(path) if path.is_dir() or path.suffix == ".json" else path)
        identities = [measured.made.model.stored for measured in results]
        index = find_measured(source, path, identities)
        tables.append(for_model_card(results[index]))
    origin_of_format = context.get_parameter_source("format")
    format_is_stated = origin_of_format is not None and origin_of_format.name != "DEFAULT"
    print(visible(export_student(source, to, format, tables, compute, format_is_stated)))
