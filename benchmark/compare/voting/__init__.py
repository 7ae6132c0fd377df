"""What people prefer: blind.py writes a page on which they vote without knowing the models, votes.py counts."""
