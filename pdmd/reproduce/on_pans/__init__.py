"""The main table, `fast-motion`, on the built-in teacher `pans`. Open fast_motion.py first.

fast_motion.py    writes the page
pans_protocol.py  which students are compared, and how their learning rates are chosen
pans_trials.py    trains and measures them
pans_worlds.py    the teacher and its variants
pans_pictures.py  the plots and the animation
"""
