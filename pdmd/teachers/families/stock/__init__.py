"""The generic teacher, for any pipeline of diffusers that has no model family of its own. README.md is the map."""
