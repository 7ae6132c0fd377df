"""Metrics of whether a sample looks good and shows what it should. Open sharpness.py first.

These judge a sample alone:

sharpness.py        how much fine detail it has
imaging_quality.py  how the network MUSIQ rates it
prompt_match.py     whether a vision-language model sees the prompt in it
words_right.py      whether the words that the prompt asks for can be read in it

These compare it with the samples of the base:

content.py          whether it looks most like the base's samples of the same prompt
dinov3_likeness.py  how similar it is to the base's images of the same prompt
to_base.py          PSNR, SSIM and LPIPS against the base's sample from the same seed
"""
