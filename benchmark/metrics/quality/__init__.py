"""Metrics of whether a sample looks good and shows what it should.

sharpness.py, imaging_quality.py, prompt_match.py and words_right.py judge a sample alone. content.py and
dinov3_likeness.py compare it with the base model's samples. to_base.py has PSNR, SSIM and LPIPS against the base's
sample from the same seed.
"""
