"""The test world `pans`, and its built-in teacher."""
