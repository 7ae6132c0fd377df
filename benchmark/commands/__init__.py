"""The commands of the benchmark, one file each. They import their work only when they run."""
