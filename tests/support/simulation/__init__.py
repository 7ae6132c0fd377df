"""A training run on a simulated GPU. It finds tensors on the wrong device, and measures memory and FLOPs.

run.py        simulates a run; start here
gpu.py        fake CUDA tensors
meter.py      counts their memory and FLOPs
processes.py  a fake process group
"""
