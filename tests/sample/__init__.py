"""Models that pdmd did not train, held against their makers' own code."""
