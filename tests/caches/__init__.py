"""Every cache against an empty cache.

Each test lists the inputs of a cached computation, not the parts of its key. It changes one input, as little as
possible, and requires that the warm cache gives what an empty cache gives. The change must alter the result, or the
test would show nothing.
"""
