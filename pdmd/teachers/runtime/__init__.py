"""Loads and runs the networks of a teacher that is a diffusers pipeline. The model families in ../families build on it.

Open runner.py first.

offloading.py              keeps the activations for the backward pass in host memory
runner.py                  calls networks: picks the expert for a noise level, sets the precision, offloads idle ones
gradient_checkpointing.py  gradient checkpointing that recomputes each block with the right LoRA adapter
lora.py                    keeps several LoRA adapters on one frozen transformer, and merges LoRAs into weights
fused_lora.py              adds an adapter's output before it is rounded to bfloat16
embeddings.py              caches prompt embeddings on disk, and loads text encoders
reading.py                 reads a pipeline from its folder, and checks that its networks match their files
"""
