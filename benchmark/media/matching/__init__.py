"""Which file belongs to which prompt and seed. Start with pairing.py."""
