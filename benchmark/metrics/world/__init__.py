"""Metrics of the built-in world, in which a program can read what each sample shows.

fidelity.py and factor_diversity.py use the world's reader. sprites_similarity.py, sprites_distance.py and
frechet_sprites.py use its small encoder.
"""
