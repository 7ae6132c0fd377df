"""Metrics of diversity besides the paper's two, DINOv3 similarity and LPIPS. Open seeds_alike.py first.

seeds_alike.py     do different seeds of one prompt give the same scene?
prompts_alike.py   do different prompts give the same scene?
pictures_alike.py  do the images of a folder repeat a few layouts? This needs no network
"""
