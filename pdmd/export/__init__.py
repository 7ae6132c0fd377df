"""Students for other programs: formats.py writes the folders and files, graphs.py the traced networks."""
