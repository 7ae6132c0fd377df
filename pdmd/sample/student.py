"""Samples a student in its few steps, without guidance."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

import torch
from torch import Tensor, nn

from pdmd.io.checksums import json_sha256
from pdmd.io.modes import ordinary_modes
from pdmd.sample.base_sampler import Sampler, format_settings
from pdmd.teachers import Cond, Teacher
from pdmd.teachers.families.module import ModuleTeacher
from pdmd.teachers.families.module_fingerprint import coarse_sha256, weights_sha256
from pdmd.teachers.interface import CONFIGURATION
from pdmd.teachers.solvers import expert_flow
from pdmd.teachers.sources.sampling import EULER
from pdmd.teachers.sources.sampling_settings import RequestedSettings, SamplingSettings


def student_settings(teacher: Teacher, requested: RequestedSettings, grid: Sequence[float]) -> SamplingSettings:
    """Return the complete settings of a student with the noise levels `grid`, which runs on this teacher."""
    return requested.completed(
        **format_settings(teacher), sampler=EULER, steps=len(grid) - 1, grid=list(grid), guidance=1.0
    )


class Student(Sampler):
    """A finished student, which takes a few steps without guidance.

    Step k goes from the noise level `grid[k]` to `grid[k + 1]`, and is made by `experts[expert_of_step[k]]`.

    A caller may change the experts in memory, for example to quantise them. The samples of the unchanged student must
    then not be reused, so the identity has to change too. To notice that, the class takes a checksum of the experts
    when a caller first reads or sets `experts`, and `identity` compares it with their present checksum.
    """

    #: What the student's file student.json records about its teacher.
    distilled_from: Mapping[str, Any] | None = None

    def __init__(
        self,
        teacher: Teacher,
        name: str,
        experts: Sequence[nn.Module],
        expert_of_step: Sequence[int],
        settings: SamplingSettings,
        identity: dict[str, Any],
    ) -> None:
        super().__init__(teacher, name, settings)
        assert settings.grid
        self._experts = experts
        self.grid = settings.grid
        self.expert_of_step = expert_of_step
        self._identity = identity
        #: The checksum of the experts as they were loaded. It is None until a caller reads or sets `experts`.
        self._loaded_sha256: str | None = None

    @property
    def experts(self) -> Sequence[nn.Module]:
        """Return the student's networks, which the caller may change."""
        self._remember_loaded_checksum()
        return self._experts

    @experts.setter
    def experts(self, experts: Sequence[nn.Module]) -> None:
        self._remember_loaded_checksum()
        self._experts = experts

    def _remember_loaded_checksum(self) -> None:
        """Take the experts' checksum, the first time that a caller gets access to them."""
        self._loaded_sha256 = self._loaded_sha256 or self._experts_sha256()

    @ordinary_modes()
    def _experts_sha256(self) -> str:
        """Return a checksum of the experts' layers and weights.

        For a user's module, it also covers what the experts compute.
        """
        states = [[repr(net), weights_sha256(net)] for net in self._experts]
        if isinstance(self.teacher, ModuleTeacher):
            torch.default_generator.manual_seed(0)  # a module may draw a random condition, but the checksum is fixed
            states.append([coarse_sha256(map(self.teacher.projected_velocity, self._experts))])
        return json_sha256(states)

    @property
    def identity(self) -> dict[str, Any]:
        identity = self._identity | self.settings.pick("sampler", "steps", "grid", "guidance")
        caller_had_access = bool(self._loaded_sha256)
        if caller_had_access:  # the caller may have changed the experts
            sha256 = self._experts_sha256()
            if sha256 != self._loaded_sha256:
                identity["changed_in_memory"] = sha256
        return identity

    def earlier_identities(self) -> Iterable[dict[str, Any]]:
        """Return the checksum that earlier versions of pdmd computed for the configuration, if there is one.

        That checksum is the first of the teacher's earlier identities. The others do not apply to a student. For
        example, old checksums of the weights also covered unused files, which a student's folder does not have.
        """
        first = next(iter(self.teacher.earlier_identities()), {})
        return [first] if CONFIGURATION in first else []

    def flow(self, x: Tensor, cond: Cond) -> Tensor:
        x = self.teacher.from_noise(x, self.grid[0])
        return expert_flow(self.teacher, self._experts, self.expert_of_step, x, cond, self.grid, self.progress)

    @property
    def network_calls(self) -> int:
        return len(self.expert_of_step)

    @property
    def noise_levels(self) -> Sequence[float]:
        return self.grid[:-1]
