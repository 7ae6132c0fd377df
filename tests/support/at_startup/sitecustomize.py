"""In a Python process that a test starts, no network is usual, as in the tests' own process (tests/conftest.py).

Python imports this file as it starts, because its folder is on PYTHONPATH. pdmd is changed only once the process
imports it, so that tests of what is imported when are not disturbed.
"""

import sys
from importlib.machinery import PathFinder, SourceFileLoader


class WithoutUsualNetworks(SourceFileLoader):
    """Finds and loads the module that lists the usual networks."""

    @classmethod
    def find_spec(cls, name, path=None, target=None):
        if name != "pdmd.benchmark.features.weights":
            return None
        spec = PathFinder.find_spec(name, path)
        spec.loader = cls(name, spec.origin)
        return spec

    def exec_module(self, module):
        super().exec_module(module)
        module.USUAL = frozenset()


sys.meta_path.insert(0, WithoutUsualNetworks)
