"""A training run on a GPU that is not there: it finds tensors on the wrong device, and what a run takes."""
