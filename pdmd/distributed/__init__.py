"""Distributed training.

launcher.py   starts the processes of a run on one machine
processes.py  the process group, collective operations, and the split of a batch across ranks
roll_call.py  whether all ranks of a job run this command
sharding.py   FSDP2 and context parallelism
"""
