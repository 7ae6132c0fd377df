"""Explains why a result lacks a metric that its suite wants.

In place of the command that would measure the metric, "none" says that there is no such command.
"""

from __future__ import annotations

from pdmd.domains import domain_of

from ..features import weights
from ..features.without import option_against
from ..metrics.table import CONTENT
from ..results import provenance
from ..results.schema import MEND_NETWORK, FailedNetwork, LeftOut, Missing, NoWeights
from ..samples.sample_folder import SampleFolder
from ..suites import NO_PROMPTS
from .scorer import GPU_BYTES, Scorer


def absent_metrics(folder: SampleFolder, scorer: Scorer) -> list[Missing]:
    """Return an explanation for each metric that lacks a network or a reader, and so cannot be measured at all."""
    wanted = scorer.wanted_metrics(folder)
    missing = []
    for name in scorer.suite.metrics:
        needs_reader = bool(scorer.table[name].of_reading)
        if needs_reader and name not in wanted:
            missing.append(_without_reader(name, folder))

    # A later comparison computes the metric "content" (CONTENT[0]) from DINOv2's embeddings, so the user should learn
    # now if DINOv2 is absent. In a test world it runs only on request, so there its absence counts only if it failed.
    if not domain_of(folder.domain).is_world or "dinov2" in scorer.failures:
        wanted.append(CONTENT[0])
    for name in wanted:
        network = scorer.table[name].network
        if network and network not in scorer.networks:
            missing.append(_without_network(name, network, folder, scorer))
    return missing


def _without_reader(metric: str, folder: SampleFolder) -> Missing:
    if folder.domain == NO_PROMPTS:
        return Missing(metric, "the prompts of these files are not known", "none")
    return Missing(metric, f"this version cannot check {folder.domain!r} prompts", "none")


def _without_network(metric: str, network: str, folder: SampleFolder, scorer: Scorer) -> Missing:
    """Explain the absence of a metric whose network is not loaded. Usually the network's weights are missing."""
    compares_seeds = bool(scorer.table[metric].of_seeds)
    if compares_seeds and not folder.has_seeds:
        return Missing(metric, "a single image has no pair", "none: make several images of each prompt, or see --names")
    if option := option_against(metric, scorer.without):
        return LeftOut(metric, f"{option} left it out", f"none: repeat the command, and leave out {option}")
    if network in scorer.failures:
        return FailedNetwork(metric, provenance.without_folders(str(scorer.failures[network])), MEND_NETWORK)

    reason = weights.missing_reason(network)
    command = f"{weights.fetch_command(network)} && {scorer.command}"
    if network == "qwen_vl":  # by default, the vision-language model runs only on a large GPU
        if "--device cuda" not in scorer.command:
            command += " --device cuda"
        has_cached_weights = bool(weights.find(network, {}))
        if has_cached_weights:
            reason = f"it needs a GPU of {GPU_BYTES / 1e9:.0f} GB, or --weights {network}=FOLDER for another device"
            return Missing(metric, reason, provenance.without_home(command))
    return NoWeights(metric, reason, provenance.without_home(command))
