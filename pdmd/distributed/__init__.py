"""One run in many processes: how they meet and share a batch, and networks shared out among them."""
