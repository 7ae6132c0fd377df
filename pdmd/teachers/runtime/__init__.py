"""How a teacher's networks run: precision, offloading, checkpointing, LoRA and cached prompt embeddings."""
