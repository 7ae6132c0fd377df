"""Lines up two saved results, so that the gates can compare them prompt by prompt. README.md has the map."""
