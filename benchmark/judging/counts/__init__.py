"""The rules that count faulty samples, as in "5 of 20 clips stand still". README.md is the map of this folder."""
