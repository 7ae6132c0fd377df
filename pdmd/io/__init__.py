"""How pdmd deals with files, the network, the terminal and the program that calls it. README.md has the map."""
