"""What the metrics share: the row that describes a metric, the inputs of its formula, and some arithmetic."""
