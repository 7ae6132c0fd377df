"""The model families. A family is the code that makes one kind of model work as a `Teacher`. The methods that have no
docstring here are described in ../interface.py.

Open wan.py first for a typical family, and then its base class in pipeline.py. To add one, see docs/own-family.md.

pipeline.py            the base class of the teachers that are diffusers pipelines with prompts
images.py              the base class of the text-to-image families

wan.py                 Wan text-to-video, and the built-in teacher `sprites`
wan_i2v.py             Wan image-to-video
qwen_image.py          Qwen-Image
z_image.py             Z-Image
flux2_klein.py         FLUX.2-klein
stock/                 any other pipeline of diffusers, whose own sampling loop then computes the velocity

ddpm.py                unconditional U-Nets
ddpm_schedule.py       converts DDPM's timesteps and predictions to noise levels and velocities
mixture.py             a Gaussian mixture with an exact velocity; mixture.safetensors has its students' first weights

module.py              the user's own nn.Module
module_calls.py        calls that module, and converts its output to a velocity
module_convention.py   tests whether it follows the convention that the user has stated
module_copies.py       copies it, and checks that a copy can be trained
module_fingerprint.py  recognises it by its weights and by what it computes
"""
