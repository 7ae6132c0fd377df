"""TODO: say in a sentence what this folder is for."""
