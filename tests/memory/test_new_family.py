"""The formulas of the built-in families do not hold for a new family, so its dry run counts."""

import json
from dataclasses import replace

import pytest

from pdmd.config import make_config
from pdmd.teachers import load_teacher
from pdmd.teachers.families import FAMILIES
from pdmd.teachers.families.wan import Wan
from pdmd.train.memory import estimate, sizes
from pdmd.train.preparing.checks import unchecked_family_warning
from tests.support import real_size_pipelines, tiny_pipelines
from tests.support.new_families import CogVideoX, documented_ltx


@pytest.mark.long
@pytest.mark.parametrize(
    ("family", "settings"),
    [(documented_ltx(), {"frames": 121}), (CogVideoX, {"frames": 9, "height": 240, "width": 368})],
    ids=["ltx", "cogvideox"],
)
def test_a_real_model_takes_as_much_with_a_family_as_without(family, settings, tmp_path, monkeypatch):
    """Only the adapters differ, because these families adapt fewer layers."""
    folder = real_size_pipelines.save(getattr(real_size_pipelines, family.family), tmp_path / "model")
    (folder / "pdmd.json").write_text(json.dumps(settings))
    monkeypatch.delitem(FAMILIES, family.pipeline_class.__name__, raising=False)
    stock, config = sizes.find_size(str(folder)), make_config(None, str(folder), None, ["device=cuda"])
    monkeypatch.setitem(FAMILIES, family.pipeline_class.__name__, family)
    size = sizes.find_size(str(folder))

    assert 0 < size.rank_1_lora < stock.rank_1_lora
    stock = replace(stock, rank_1_lora=size.rank_1_lora)
    for figure in estimate.step_flops, estimate.memory_by_activity, estimate.embedding_bytes:
        assert figure(size, config) == pytest.approx(figure(stock, config), rel=0.01)


@pytest.mark.integration
def test_the_documented_family_has_a_dry_run_at_several_sizes(cli, refused, tmp_path, monkeypatch, capfd):
    monkeypatch.setitem(FAMILIES, "LTXPipeline", documented_ltx())
    command = "train", "--teacher", tiny_pipelines.ltx(tmp_path / "ltx"), "--dry-run"
    assert "not multiples of 32" in refused(*command, "--set=sizes=[64x64,64x80]")
    assert cli(*command, "--set=sizes=[64x64,64x96]") == 0
    assert "matches_pipeline = True" in capfd.readouterr().err


def test_only_a_family_that_nobody_has_checked_gets_a_warning(wan_folder, monkeypatch):
    class Changed(Wan):
        pass

    assert all(vars(family)["matches_pipeline"] for family in FAMILIES.values())
    monkeypatch.setitem(FAMILIES, "WanPipeline", Changed)
    teacher = load_teacher(str(wan_folder))
    assert "Changed" in unchecked_family_warning(teacher)
    Changed.matches_pipeline = True
    assert not unchecked_family_warning(teacher)


def test_adapting_fewer_layers_of_a_built_in_family_saves_no_operations(monkeypatch):
    class AttentionOnly(Wan):
        adapted_layers = r"blocks\.\d+\.attn1\.to_[qv]"

    built_in = sizes.find_size("wan2.1-1.3b")
    monkeypatch.setitem(FAMILIES, "WanPipeline", AttentionOnly)
    size = sizes.find_size("wan2.1-1.3b")
    assert size.rank_1_lora < built_in.rank_1_lora
    assert size.forward_flops() == built_in.forward_flops()


@pytest.mark.integration
def test_a_family_that_needs_real_values_gets_a_guess_that_is_named(cli, tmp_path, monkeypatch, capsys):
    class WithNumpy(documented_ltx()):
        def velocity(self, net, x, t, cond):
            next(net.parameters()).numpy()

    monkeypatch.setitem(FAMILIES, "LTXPipeline", WithNumpy)
    assert cli("train", "--teacher", tiny_pipelines.ltx(tmp_path / "ltx"), "--dry-run") == 0
    assert "can be many times too low" in capsys.readouterr().err


@pytest.mark.integration
def test_a_family_takes_the_shift_of_a_multistep_scheduler(tmp_path, monkeypatch):
    monkeypatch.setitem(FAMILIES, "LTXPipeline", documented_ltx())
    assert load_teacher(str(tiny_pipelines.with_unipc(tiny_pipelines.ltx(tmp_path / "ltx")))).shift == 3
