"""Reads a diffusers pipeline from its folder, and checks that its parts were loaded completely."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import torch

from pdmd.libraries.differences import dtype_option, todays_tokenizer_name
from pdmd.teachers.runtime.embeddings import follow_tokenizer_file
from pdmd.teachers.runtime.stored_weights import complete_network
from pdmd.teachers.sources.pipeline_folder import PipelineFolder

#: The name of a pipeline's autoencoder, which always runs in float32.
AUTOENCODER = "vae"


def read_pipeline(
    files: PipelineFolder, pipeline_class: Any, given_parts: Mapping[str, Any], dtypes: Mapping[str, torch.dtype]
) -> Any:
    """Load the pipeline in a folder as a `pipeline_class`, and return it.

    `given_parts` has the parts that the caller supplies, by name. They are not read from the folder. `dtypes` has the
    precision of parts by their names, and the precision of all other parts under "default".

    Raises ValueError if a network lacks weights, or if loading has left out tensors of its files that it needs.
    """
    dtypes = {**dtypes, AUTOENCODER: torch.float32}
    reads_weights = any(files.weights_of(name) for name in files.parts if name not in given_parts)
    # If no weights are read, those of the variant (such as fp16) may not be downloaded, and diffusers would refuse it.
    variant = files.variant if reads_weights else None
    with todays_tokenizer_name():
        pipeline = pipeline_class.from_pretrained(
            files.path, **dtype_option("diffusers", dtypes), variant=variant, **given_parts
        )
    for name, part in pipeline.components.items():
        if name not in given_parts:
            finish_loading_part(part, files, name, files.weights_of(name))
    return pipeline


def finish_loading_part(part: Any, files: PipelineFolder, subfolder: str, weights: list[str]) -> None:
    """Finish loading one part of a pipeline, which lies in `subfolder`.

    A network is checked against `weights`, the files that it was read from. A T5 tokenizer is made to follow its
    tokenizer.json exactly. Any other part is left as it is.
    """
    if isinstance(part, torch.nn.Module):
        complete_network(part, [files.path / file for file in weights])
    else:
        follow_tokenizer_file(part, files.path / subfolder)
