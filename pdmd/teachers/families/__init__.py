"""One file for each model family. pipeline.py and images.py have what several families share."""
