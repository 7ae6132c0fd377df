"""Where a model comes from: its name, its folder and its files, before any weights are loaded."""
