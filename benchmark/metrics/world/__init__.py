"""Metrics of the built-in test worlds, such as `sprites`, whose samples are coloured shapes that move.

Open fidelity.py first.

fidelity.py            whether a sample shows what its prompt states, by the reader
factor_diversity.py    how much a prompt's samples vary in what the prompt leaves open, by the reader
sprites_similarity.py  like DINOv3 similarity, with the small encoder of `sprites`
sprites_distance.py    like LPIPS, with that encoder
frechet_sprites.py     how far a model's samples lie from the base model's, with that encoder
"""
