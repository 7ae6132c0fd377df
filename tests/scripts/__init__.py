"""Programs that measure or generate something for the repository. Run them as `python -m tests.scripts.NAME`."""
