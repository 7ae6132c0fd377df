"""Lets several processes, usually one for each GPU, train or benchmark together.

processes.py  the process group, collective operations, and the split of a batch across ranks; start here
sharding.py   shards networks with FSDP2, and a sample's tokens with context parallelism
launcher.py   starts the processes of a run on one machine
store.py      opens the store through which the ranks meet; on one machine, only on loopback
roll_call.py  finds out whether all ranks of a job are running the same command
"""
