"""How a teacher's networks run.

runner.py                  routing to experts, precision and offloading
gradient_checkpointing.py  gradient checkpointing that works with adapters
lora.py                    several LoRA adapters on one frozen transformer
fused_lora.py              adds an adapter's output before it is rounded to bfloat16
embeddings.py              the disk cache of prompt embeddings, and loading of text encoders
reading.py                 reads a pipeline from its folder
stored_weights.py          accounts for every tensor in a network's files
"""
