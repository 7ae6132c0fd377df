"""`Result.made` and `Result.measured` read the stored mappings, and never change them."""

import json
from dataclasses import asdict, replace

from pdmd.benchmark.results.schema import SCHEMA_VERSION, Result, load, save

MODEL = {"name": "fast", "kind": "student", "stored": 2, "steps": 4}
GENERATION = {"later": [1], "model": MODEL, "prompts": {"n": 3, "later": True}}
PROVENANCE = {"later": {"a": 1}, "command": "pdmd bench", "flow": {"name": "raft_large"}, "causes": {}}
RESULT = Result(SCHEMA_VERSION, "motion", "fast", GENERATION, PROVENANCE, 3, (), (), {})


def test_fields_have_the_stored_values_or_their_defaults():
    assert (RESULT.made.model.is_student, RESULT.made.model.steps, RESULT.made.prompts.n) == (True, 4, 3)
    assert (RESULT.made.model.domain, RESULT.made.suite.seeds, RESULT.made.teacher) == ("open", (), None)
    assert (RESULT.measured.command, RESULT.measured.flow_name) == ("pdmd bench", "raft_large")
    assert list(RESULT.measured.estimators) == ["flow"]


def test_unknown_keys_survive_a_round_trip_in_their_order(tmp_path):
    save(RESULT, tmp_path / "result.json")
    loaded = load(tmp_path / "result.json")
    assert loaded.made.model.stored == loaded.generation["model"] == GENERATION["model"]
    assert json.dumps(asdict(loaded)) == json.dumps(asdict(RESULT))


def test_fields_follow_a_replaced_mapping():
    assert replace(RESULT, generation={"model": {"kind": "media"}}).made.model.is_media


def test_unknown_length_is_not_the_models_own_length():
    assert not RESULT.made.media.has_own_length
    assert replace(RESULT, generation={"media": {"frames": None}}).made.media.has_own_length
