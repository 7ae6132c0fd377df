"""Fixtures for the tests of unpaired sets."""

import pytest

from pdmd.benchmark import features
from pdmd.benchmark.compare import pairs_or_sets
from tests.support.embeddings import Thumbnails


@pytest.fixture
def encoder(monkeypatch):
    monkeypatch.setattr(pairs_or_sets, "check_in_reach", lambda *_: None)
    for module in features, pairs_or_sets:
        monkeypatch.setattr(module, "load", lambda *_, **__: Thumbnails())
