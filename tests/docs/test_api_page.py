"""The examples of docs/api.md run."""

import pytest

from tests.acceptance.manual import documented_code


@pytest.mark.long
def test_the_three_functions_end_in_a_verdict(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    code = documented_code("docs/api.md", ".verdict")
    code = code.replace('out="runs/pans-phased"', 'out="runs/pans-phased", generator_steps=4, batch=2, probe_every=0')
    exec(code.replace('"runs/pans-phased"]', '"runs/pans-phased"], limit=4'), {})
    assert capsys.readouterr().out.split()[-1] in ("passed", "undecided", "failed")


@pytest.mark.integration
def test_the_loop_of_a_bare_trainer_gives_a_student():
    names = {}
    exec(documented_code("docs/api.md", "trainer.step()").replace("updates=400", "updates=4"), names)
    assert len(names["points"]) == 1000
    assert names["points"].isfinite().all()
