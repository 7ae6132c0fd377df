"""The benchmark, which measures what a distilled student has lost against its teacher, such as motion or diversity.

README.md has the map.
"""

if __name__ != "pdmd.benchmark":  # a second copy under another name would have classes of its own
    raise ImportError("import this package as pdmd.benchmark")
