"""Pairs two lists of file names, as a comparison pairs the files of two folders."""

from pdmd.benchmark.samples.manifest import NAME, Sample
from pdmd.benchmark.samples.matching.pairing import JointTable, joint_table, table_from_names


def samples(names: list[str]) -> list[Sample]:
    return table_from_names([Sample(name, "", 0, name, why=NAME) for name in names])


def paired(old: list[str], new: list[str]) -> JointTable:
    return joint_table(samples(old), samples(new))


def files(pairs: JointTable) -> list[tuple[str, str]]:
    return [(a.samples[0].file, b.samples[0].file) for a, b in pairs.pairs]
