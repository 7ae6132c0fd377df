"""The names that a user's metric cannot have. With any other name, it wins over a built-in metric or column.

These are the metrics, the counts of artefacts, the columns of items.csv and the keys of a result's provenance that pdmd
had when --metric appeared, so no user's metric has one of them.

Never add a name, because some user's metric may have it already. A newer name needs no entry:

- A user's metric replaces the built-in metric of its name, and that metric's default gates (judging/gate_files.py).
- A user's metric gets the column of its name in items.csv. pdmd's own values move to the column `displaced_column`,
  where `SavedResult.built_in_rows` finds them.
"""

RESERVED_NAMES = frozenset(
    """
    accepted again blank blocky blur bright burnt camera_followed causes channel_independence colour colour_decay
    command content coverage created cut cuts damaged dark dead detail_decay dim dinov3_likeness dinov3_similarity
    drift drifting dynamic_degree end_tones factor_diversity facts fidelity file fineness flicker flow fps frames
    frechet_distance frechet_sprites garish git green grey_mean grey_spread grid halted harsh hazy height hues id
    image imaging_quality inflated jerky judging kernel_distance layout_correlation light line look lost lpips
    missing mode_spread mode_weights name noise noisy optical_flow own_change packages pale pictures_alike plastic
    platform precision problems prompt prompt_match prompts_alike python repeat repeated seamed seed seeds_alike
    sha256 sharpened sharpness signature soft softness speed sprites_distance sprites_similarity start_tones static
    statistics steadiness step_ratio still stopped stranger sudden threads tinted twin unrest unsteady values
    vectors why width words_right wrong_start
    """.split()
)


def displaced_column(name: str) -> str:
    """Return what a column of items.csv is called if a user's metric has its name. No metric's name has a dot."""
    return f"pdmd.{name}"
