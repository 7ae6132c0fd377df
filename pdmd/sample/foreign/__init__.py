"""Samples the models that pdmd did not train, as their official implementations do. README.md is the map."""
