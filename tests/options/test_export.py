"""The options of `pdmd export`. The reference is the teacher's weights with the student's adapter added by hand."""

import json
from pathlib import Path

import pytest
import torch
from safetensors.torch import load_file

from pdmd.teachers.sources.pipeline_folder import PipelineFolder
from tests.support.random_students import write_student
from tests.support.simulation.card import card

from .conftest import CARD_BYTES, metrics_of, read_json, with_lora

pytestmark = pytest.mark.usefixtures("in_models")

#: The results of ten models in one file, as earlier versions wrote them.
SEVERAL_RESULTS = Path(__file__).parents[2] / "reports/cifar/no-warm-start.json"


def weights_of(pipeline: str) -> dict[str, torch.Tensor]:
    return load_file(Path(pipeline, "transformer/diffusion_pytorch_model.safetensors"))


def merged(student: str = "student") -> dict[str, torch.Tensor]:
    return with_lora(weights_of("wan"), Path(student, "expert_1.safetensors"))


def test_model(cli) -> None:
    write_student(Path("wan").resolve(), 1, Path("other"), change=0.2)
    for student in "student", "other":
        assert cli("export", student, f"{student}-exported") == 0
        torch.testing.assert_close(weights_of(f"{student}-exported"), merged(student))


def test_to(cli, refused, capfd) -> None:
    before = set(Path().iterdir())
    assert cli("export", "student", "out") == 0
    assert capfd.readouterr().out.splitlines()[-1] == "out"
    assert set(Path().iterdir()) - before == {Path("out")}
    assert "already exists" in refused("export", "student", "out")


def test_format(cli, refused) -> None:
    assert cli("export", "student", "out", "--format=lora") == 0
    assert not Path("out/transformer").exists()
    torch.testing.assert_close(with_lora(weights_of("wan"), Path("out/expert_1.safetensors")), merged())
    assert "onnx" in refused("export", "student", "graphs", "--format=onnx", "--dtype=bfloat16")


def test_result(cli, refused) -> None:
    assert cli("bench", "--limit=1", "--model=student") == 0
    assert (
        cli(
            "bench", "--limit=1", "--model=student", "--suite=diversity", "--seeds=2", "--with-teacher", "--report-only"
        )
        == 0
    )
    results = "--result=bench/motion/student", "--result=bench/diversity/student/result.json"
    assert cli("export", "student", "out", *results) == 0
    tables = Path("out/README.md").read_text(encoding="utf-8").partition("Measured with pdmd bench")[2]
    for suite, metric in ("motion", "optical_flow_dis"), ("diversity", "pictures_alike"):
        assert f"{metrics_of(f'bench/{suite}/student')[metric]:.3f}" in tables
    assert tables.count("| student |") == 2
    assert "| wan |" not in tables
    assert "another model" in refused("export", "student", "other", "--result=bench/diversity/wan/result.json")


def test_of_a_result_with_several_models_the_card_gets_only_the_students_row(cli) -> None:
    results = read_json(SEVERAL_RESULTS)
    results["models"]["sgts-0"]["sha256"] = PipelineFolder.read(Path("student")).sha256
    Path("sets.json").write_text(json.dumps(results))
    assert cli("export", "student", "out", "--result=sets.json") == 0
    table = Path("out/README.md").read_text(encoding="utf-8").partition("Measured with pdmd bench")[2]
    assert [name for name in results["models"] if name in table] == ["sgts-0"]
    assert f"{results['sets']['sgts-0']['kernel_distance']['value']:.4g}" in table


def test_device(cli) -> None:
    with card(CARD_BYTES) as gpu:
        assert cli("export", "student", "on-cpu") == 0
        assert gpu.peak == 0
        assert cli("export", "student", "out", "--device=cuda") == 0
        assert gpu.peak > 0
    torch.testing.assert_close(weights_of("out"), merged())


def test_dtype(cli) -> None:
    assert cli("export", "student", "out", "--dtype=bfloat16") == 0
    assert weights_of("out")["blocks.0.attn1.to_q.weight"].dtype == torch.bfloat16
    torch.testing.assert_close(weights_of("out"), merged(), check_dtype=False, rtol=0.01, atol=1e-3)


def test_teacher(orphan: str, cli, refused) -> None:
    assert "--teacher" in refused("export", orphan, "out")
    assert cli("export", orphan, "out", "--teacher=wan") == 0
    torch.testing.assert_close(weights_of("out"), merged())
