"""One file for each model family.

wan.py            Wan text-to-video, and the built-in teacher `sprites`
wan_i2v.py        Wan image-to-video
qwen_image.py     Qwen-Image
z_image.py        Z-Image
flux2_klein.py    FLUX.2-klein
stock/            any other pipeline of diffusers, through its own loop
ddpm.py           unconditional U-Nets; ddpm_schedule.py converts their predictions to velocities
mixture.py        a Gaussian mixture with an exact velocity
module.py         the user's own nn.Module; module_*.py call it, copy it, recognise it and test its convention

pipeline.py       the base class of all families that take prompts
images.py         the base class of the text-to-image families
"""
