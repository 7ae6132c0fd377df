"""A tiny stand-in for the vision-language model behind `prompt_match`.

Its files, keys and names of tensors are those of the repository Qwen/Qwen2.5-VL-7B-Instruct, which an earlier
transformers wrote: a flat configuration, no file for the video processor, and weights in bfloat16 in several shards.
"""

import json
from pathlib import Path

import torch
from safetensors.torch import save_file
from tokenizers import Tokenizer, decoders, models, pre_tokenizers, trainers

CONTROL = ["<|endoftext|>", "<|im_start|>", "<|im_end|>", "<|vision_start|>", "<|vision_end|>", "<|vision_pad|>"]
CONTROL += ["<|image_pad|>", "<|video_pad|>"]
TEMPLATE = (
    "<|im_start|>system\nYou are a helpful assistant.<|im_end|>\n"
    "{% for m in messages %}<|im_start|>{{ m.role }}\n"
    "{% for part in m.content %}{% if part.type == 'text' %}{{ part.text }}"
    "{% else %}<|vision_start|><|{{ part.type }}_pad|><|vision_end|>{% endif %}{% endfor %}<|im_end|>\n"
    "{% endfor %}{% if add_generation_prompt %}<|im_start|>assistant\n{% endif %}"
)
PREPROCESSOR = dict(
    min_pixels=3136, max_pixels=12845056, patch_size=14, temporal_patch_size=2, merge_size=2,
    image_mean=[0.48145466, 0.4578275, 0.40821073], image_std=[0.26862954, 0.26130258, 0.27577711],
    image_processor_type="Qwen2VLImageProcessor", processor_class="Qwen2_5_VLProcessor",
)  # fmt: skip
WIDTH, LAYERS = 32, 2


def tokenizer() -> Tokenizer:
    """Bytes, and the answers as whole words."""
    plain = Tokenizer(models.BPE())
    plain.pre_tokenizer = pre_tokenizers.ByteLevel(add_prefix_space=False)
    plain.decoder = decoders.ByteLevel()
    alphabet = pre_tokenizers.ByteLevel.alphabet()
    trainer = trainers.BpeTrainer(vocab_size=300, initial_alphabet=alphabet, show_progress=False)
    plain.train_from_iterator(["Yes Yes No No"] * 9, trainer)
    plain.add_special_tokens(CONTROL)
    return plain


def configuration(words: Tokenizer, vocabulary: int) -> dict:
    names = ("bos", "", "eos", "vision_start", "vision_end", "vision", "image", "video")
    ids = {f"{name}_token_id": words.token_to_id(token) for name, token in zip(names, CONTROL, strict=True) if name}
    vision = dict(
        depth=LAYERS, hidden_act="silu", hidden_size=WIDTH, intermediate_size=WIDTH, num_heads=2, in_chans=3,
        out_hidden_size=WIDTH, patch_size=14, spatial_merge_size=2, spatial_patch_size=14, window_size=112,
        fullatt_block_indexes=[1], tokens_per_second=2, temporal_patch_size=2,
    )  # fmt: skip
    return dict(
        architectures=["Qwen2_5_VLForConditionalGeneration"], model_type="qwen2_5_vl", **ids, hidden_act="silu",
        hidden_size=WIDTH, intermediate_size=WIDTH, max_position_embeddings=128000, max_window_layers=LAYERS,
        num_attention_heads=2, num_hidden_layers=LAYERS, num_key_value_heads=1, rms_norm_eps=1e-6, rope_theta=1e6,
        sliding_window=32768, tie_word_embeddings=False, torch_dtype="bfloat16", transformers_version="4.41.2",
        use_cache=True, use_sliding_window=False, vision_config=vision, vocab_size=vocabulary,
        rope_scaling={"type": "mrope", "mrope_section": [2, 3, 3]},
    )  # fmt: skip


def shapes(vocabulary: int) -> dict[str, tuple[int, ...]]:
    """The tensors by their published names, which transformers renames when it loads them."""
    with_bias = {"visual.merger.mlp.0": (4 * WIDTH, 4 * WIDTH), "visual.merger.mlp.2": (WIDTH, 4 * WIDTH)}
    without_bias = {"model.embed_tokens": (vocabulary, WIDTH), "lm_head": (vocabulary, WIDTH), "model.norm": (WIDTH,)}
    without_bias |= {"visual.patch_embed.proj": (WIDTH, 3, 2, 14, 14), "visual.merger.ln_q": (WIDTH,)}
    for index in range(LAYERS):
        block, layer = f"visual.blocks.{index}", f"model.layers.{index}"
        with_bias |= {f"{block}.attn.qkv": (3 * WIDTH, WIDTH), f"{block}.attn.proj": (WIDTH, WIDTH)}
        for part, rows in ("q", WIDTH), ("k", WIDTH // 2), ("v", WIDTH // 2):
            with_bias[f"{layer}.self_attn.{part}_proj"] = rows, WIDTH
        without_bias[f"{layer}.self_attn.o_proj"] = WIDTH, WIDTH
        for part in "gate", "up", "down":
            with_bias[f"{block}.mlp.{part}_proj"] = without_bias[f"{layer}.mlp.{part}_proj"] = WIDTH, WIDTH
        for norm in f"{block}.norm1", f"{block}.norm2", f"{layer}.input_layernorm", f"{layer}.post_attention_layernorm":
            without_bias[norm] = (WIDTH,)
    weights = {f"{name}.weight": shape for name, shape in (with_bias | without_bias).items()}
    return weights | {f"{name}.bias": shape[:1] for name, shape in with_bias.items()}


def write_judge(folder: Path, size: float = 0) -> Path:
    """A Qwen2.5-VL with two narrow layers. Unused tokens fill it up to `size` bytes."""
    folder.mkdir(parents=True, exist_ok=True)
    words, rng = tokenizer(), torch.Generator().manual_seed(0)
    vocabulary = max(words.get_vocab_size(), int(size / (4 * WIDTH)))
    weight_map, shards = {}, [{}, {}]
    for name, shape in shapes(vocabulary).items():
        is_scale, number = len(shape) == 1 and name.endswith("weight"), int(name.startswith("model"))
        shards[number][name] = (is_scale + 0.1 * torch.randn(shape, generator=rng)).bfloat16()
        weight_map[name] = f"model-0000{number + 1}-of-00002.safetensors"
    for number, shard in enumerate(shards):
        save_file(shard, folder / f"model-0000{number + 1}-of-00002.safetensors", {"format": "pt"})

    words.save(str(folder / "tokenizer.json"))
    words.model.save(str(folder))  # vocab.json and merges.txt
    special = dict(bos_token=None, eos_token=CONTROL[2], pad_token=CONTROL[0], unk_token=None)
    files = {
        "config": configuration(words, vocabulary),
        "generation_config": {"do_sample": True, "repetition_penalty": 1.05, "temperature": 1e-6},
        "preprocessor_config": PREPROCESSOR,
        "chat_template": {"chat_template": TEMPLATE},
        "tokenizer_config": {"tokenizer_class": "Qwen2Tokenizer", "additional_special_tokens": CONTROL[1:], **special},
        "model.safetensors.index": {"metadata": {}, "weight_map": weight_map},
    }
    for name, content in files.items():
        (folder / f"{name}.json").write_text(json.dumps(content))
    return folder
