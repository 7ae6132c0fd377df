"""Opening a file for each tensor would take a time that grows with the square of their number."""

from unittest.mock import patch

import pytest
import torch
from safetensors.torch import save_file

from pdmd.teachers.sources import quantised


@pytest.mark.parametrize(("limit", "openings"), [(10_000, 2), (399, 10), (1, 100)])
def test_a_file_is_opened_again_only_to_bound_the_memory(tmp_path, monkeypatch, limit: int, openings: int) -> None:
    monkeypatch.setattr(quantised, "BYTES_PER_OPENING", limit)
    tensors, stored = {}, {}
    for file in tmp_path / "a.safetensors", tmp_path / "b.safetensors":
        shard = {f"{file.stem}.{number}": torch.randn(10) for number in range(50)}  # of 40 bytes each
        save_file(shard, file)
        tensors |= shard
        stored |= dict.fromkeys(shard, file)
    reader = quantised.WeightReader(stored, {})
    with patch.object(quantised, "safe_open", wraps=quantised.safe_open) as opened:
        torch.testing.assert_close({name: reader.read(name) for name in stored}, tensors, rtol=0, atol=0)
    assert opened.call_count == openings
