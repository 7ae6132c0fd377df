"""Looks after everything around the steps of a benchmark run: checks, locks, ranks, GPU memory and progress bars.

`make_results` in run.py opens a Session with `started`, and then takes three steps:

1. `generate` makes each model's samples.
2. `folders_to_score` loads the metrics' networks, such as RAFT, and returns the folders of samples.
3. Each folder is scored inside `scoring`.

An ordinary run does this once. With --until-decided it does so in several rounds with more and more prompts.

If the metrics' networks need the same GPU as the models, the two take turns. The networks are first loaded for a trial,
so that a problem shows before hours of sampling. They are unloaded for step 1, and loaded again in step 2.

In a distributed run, all ranks make the same calls. They share the generating and the scoring, and rank 0 writes.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, nullcontext
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pdmd.domains import domain_of
from pdmd.errors import UserError, during, warn
from pdmd.io.files import lock_folder
from pdmd.io.modes import ordinary_modes
from pdmd.io.progress import Update, add_bar, add_joint_bar, no_progress, progress_bars
from pdmd.io.terminal import log

from ..features.optional import failures_in
from ..generating.earlier import make_room_for_result
from ..generating.generation import Generation
from ..judging.gate_files import Gates
from ..results.saved import read_saved
from ..results.schema import Result
from ..results.stale import working_on
from ..samples.rounds import Round, ids_in
from ..samples.sample_folder import SampleFolder, read_media
from ..samples.speed import Speed
from ..scoring.for_comparisons import with_inputs
from ..scoring.raft_time import flops_of_folder, raft_time
from ..scoring.scorer import Scorer
from .like_base import base_lacks_subject_motion, reusing_cached_flow, with_chosen_flow
from .networks import (
    has_free_room,
    lasting_failures,
    load_networks,
    make_scorer,
    shares_gpu,
)
from .one_model import generate_model, log_above_bars
from .preparation import prepare_run
from .ranks import score_on_all_ranks
from .request import Request
from .timed import EarlierRounds
from .unloaded import can_unload, give_back_memory, is_in_memory, unload
from .without import check_without

if TYPE_CHECKING:
    from rich.progress import Progress


@dataclass(frozen=True)
class Work:
    """What one round does.

    models   the models to sample and score, by name. Each maps to its Round, which says how many prompts it must have
             by the end. None means all prompts: the model is not sampled in rounds
    folders  the folders of media, which are only scored
    """

    models: Mapping[str, Round | None]
    folders: Sequence[SampleFolder] = ()

    def is_final(self, name: str) -> bool:
        """Return whether no later round can change the result of this model or folder."""
        return self.models.get(name) is None


@contextmanager
def started(request: Request, matched: Sequence[SampleFolder], gates: Gates | None) -> Iterator[Session]:
    """Check a request, and yield its Session. The folders of its results stay locked inside the block.

    `matched` are the request's folders of media, with their files matched to prompts. Raises UserError for bad input.
    """
    if request.until_decided and request.base_file is None:
        raise UserError("until_decided needs a base; give the request a `base` or a `stored_base`")
    folders = [folder.named(name) for folder, name in zip(matched, request.media_names, strict=True)]
    if request.first_frames and request.suite.frames != 1:  # image to video: note the image that each clip starts from
        folders = [with_inputs(folder, request.first_frames) for folder in folders]
    request = with_chosen_flow(request, folders, gates)  # estimate optical flow as the base or the gates call for
    check_without(request, gates)
    generations, networks = prepare_run(request, folders, gates)

    # Two commands must not write the same result at once. `pdmd bench` (`request.reports` is true) simply locks all its
    # results for the whole run. A comparison (it is false) may share its base with other comparisons that run at the
    # same time. So it locks only its models' results here, and `scoring` locks a result of media while it is scored.
    names_to_lock = request.names if request.reports else [model.name for model in request.models]
    with _locked(request, names_to_lock):
        if request.shard.rank == 0:
            for name in request.names:
                make_room_for_result(request.out / name)  # sets aside a baseline or a user's files
        yield Session(request, folders, {generation.model.name: generation for generation in generations}, networks)


@dataclass
class Session:
    """A benchmark run that has started. All mappings but `networks` are by the name of a model or folder.

    folders         the folders of other tools' samples
    generations     what each model has to generate
    networks        the metrics' networks by name, with an error in place of each network that has failed. While the
                    networks are unloaded, only those errors remain
    results         the latest result of each model and folder; only rank 0 has them
    speeds          each model's speed; None if it was not timed
    sampled_up_to   None for all of a model's prompts
    """

    request: Request
    folders: Sequence[SampleFolder]
    generations: Mapping[str, Generation]
    networks: dict[str, Any]
    all_ranks_have_networks: bool = False
    results: dict[str, Result] = field(default_factory=dict)
    speeds: dict[str, Speed | None] = field(default_factory=dict)
    sampled_up_to: dict[str, Round | None] = field(default_factory=dict)
    earlier_timings: dict[str, EarlierRounds] = field(default_factory=dict)
    given_prompt_warnings: set[str] = field(default_factory=set)

    @property
    def all_work(self) -> Work:
        """The single round of an ordinary run: all models with all their prompts, and all folders."""
        return Work(dict.fromkeys(self.generations), self.folders)

    @property
    def base(self) -> str | None:
        """The name of the result that the others refer to, or None.

        It is the base that the request names. If the request names none, a test world's teacher serves as the base,
        because a test world measures the Fréchet distance of each other result's samples from the base's.
        """
        return self.request.base or _teacher_of_a_world(self.request)

    @property
    def base_folder(self) -> Path | None:
        return self.request.out / self.base if self.base else None

    @property
    def result_files(self) -> list[Path]:
        """The path of each result.json on rank 0, and [] on the other ranks."""
        request = self.request
        return [request.out / name / "result.json" for name in request.names] if request.shard.rank == 0 else []

    def progress_bars(self) -> Progress:
        return progress_bars(self.request.quiet or self.request.shard.rank > 0)

    def generate(self, work: Work, bars: Progress) -> None:
        """Load one model after the other, and time it while generate.py makes its missing samples."""
        request = self.request
        if self.all_ranks_have_networks and shares_gpu(request):
            self._unload_networks()
        for name in self._models_to_sample(work):
            generation = self.generations[name]
            round = work.models[name]
            if round:
                ids = ids_in(round, generation.prompts, request.suite, request.batch_size)
                generation = replace(generation, round_ids=ids)
            earlier_timing = self.earlier_timings.setdefault(name, EarlierRounds())
            if not is_in_memory(generation.model):  # it is loaded anew, and has to warm up again
                earlier_timing.is_warm = False
            bar = add_bar(bars, f"{name}: samples{_rank_note(request)}")
            # `working_on` marks any error as a failure of this model. `has_options` exempts the model's refusal of a
            # command-line option, such as --steps, since that is a mistake in the command.
            with working_on(name, has_options=True):
                self.speeds[name] = generate_model(generation, request, bar, self.given_prompt_warnings, earlier_timing)
            self.sampled_up_to[name] = round

    def _unload_networks(self) -> None:
        """Free the GPU for the models. Only the errors of failed networks are kept, so that these are not retried."""
        self.networks = lasting_failures(self.networks)  # a network that only lacked memory gets another try
        self.all_ranks_have_networks = False
        give_back_memory()

    def _models_to_sample(self, work: Work) -> list[str]:
        """Return the models that have not been sampled up to their round yet.

        Loading a model may take minutes, so the models that are still in memory from an earlier round come first. All
        ranks use the order of rank 0.
        """
        names = []
        for name, round in work.models.items():
            is_sampled = name in self.sampled_up_to and self.sampled_up_to[name] == round
            if not is_sampled:
                names.append(name)
        is_later_round = bool(self.sampled_up_to)
        if is_later_round:
            in_memory_here = [name for name in names if is_in_memory(self.generations[name].model)]
            in_memory = self.request.shard.gather(in_memory_here)[0]
            names.sort(key=lambda name: name not in in_memory)
        return names

    def folders_to_score(self, work: Work, bars: Progress) -> list[tuple[SampleFolder, Update]]:
        """Prepare the scoring of a round: load the metrics' networks, and return each folder with its progress bar.

        The base comes first, because the other results refer to it.

        Only rank 0 writes results, so only rank 0 gets the folders, and its caller enters `scoring` for each. The other
        ranks must enter `scoring` with it to do their shares. They do so at the end of this call, and return [].
        """
        request, shard = self.request, self.request.shard
        # If the ranks could not connect, each keeps its rank but has a `count` of 1. Rank 0 then scores everything.
        is_idle = shard.rank >= shard.count
        if is_idle:
            return []
        if shard.rank == 0:
            self._warn_of_replaced_results(work)
        more_rounds_may_follow = any(round and round.is_early for round in work.models.values())
        self._load_networks(more_rounds_may_follow)

        model_folders = [_samples_of(self.generations[name], request, self.speeds) for name in work.models]
        folders = sorted([*model_folders, *work.folders], key=lambda folder: folder.name != self.base)
        self._log_raft_time(folders)
        with_bars = list(zip(folders, _add_scoring_bar(request, folders, bars), strict=True))
        if shard.rank == 0:
            return with_bars
        for folder, bar in with_bars:
            with self.scoring(folder, bar):  # entering the block scores this rank's share
                pass
        return []

    def _log_raft_time(self, folders: Sequence[SampleFolder]) -> None:
        """Tell the user on rank 0 how long RAFT will take for these folders, if that is long."""
        flops = 0.0
        if self.request.shard.rank == 0 and "raft" in self.networks:
            flops = sum(map(flops_of_folder, folders))
        if sentence := raft_time(flops, self.request.device):
            log_above_bars(f"{sentence} Clips that it has measured before take no time.")

    @contextmanager
    def scoring(self, folder: SampleFolder, bar: Update) -> Iterator[tuple[Scorer, Update]]:
        """Yield the scorer and the progress bar for a folder, which is then scored inside the block.

        In a distributed run, the work is done on entering the block: each rank scores its share of the folder, and the
        scores are gathered in the scorer's cache. Rank 0 then scores the whole folder inside the block, as a single
        process would, and finds the scores in that cache.
        """
        request, shard = self.request, self.request.shard
        is_media = folder.name not in self.generations
        needs_lock = shard.rank == 0 and is_media and not request.reports  # `started` has locked all other folders
        lock = lock_folder(request.out / folder.name, log) if needs_lock else nullcontext()
        with lock, working_on(folder.path if is_media else folder.name), during("measuring"), ordinary_modes():
            scorer = make_scorer(request, self.networks, folder.domain)
            if base_lacks_subject_motion(request):
                scorer = reusing_cached_flow(folder, scorer)
            if shard.count > 1:
                scorer = score_on_all_ranks(folder, scorer, shard, bar)
                bar = no_progress
            yield scorer, bar

    def sampled_prompt_count(self, name: str) -> int:
        """Return how many prompts of a model's stored result still have the files of all their seeds; 0 if there is no
        readable result."""
        try:
            saved = read_saved(self.request.out / name)
            count = 0
            for rows in saved.by_prompt.values():
                has_all_seeds = len(rows) >= len(self.request.suite.seeds)
                if has_all_seeds and all(saved.file_of(row).is_file() for row in rows):
                    count += 1
            return count
        except UserError:
            return 0

    def _warn_of_replaced_results(self, work: Work) -> None:
        """Warn if a round with few prompts is about to replace a complete result from an earlier command.

        For example, a first round of 16 prompts overwrites a result of all 220, which a table or a comparison may still
        need. The warning is given only for students, which here means all models but the base.
        """
        for name, round in work.models.items():
            if round is None or not round.is_early:
                continue
            is_first_of_student = name != self.request.base and name not in self.results
            if is_first_of_student and self.sampled_prompt_count(name) >= round.planned:
                replaced = f"has a result of all {round.planned} prompts, which the rounds replace"
                advice = "to get it back without sampling, repeat the command without --until-decided"
                warn(f"{self.request.out / name} {replaced}; {advice}")

    def _load_networks(self, more_rounds_may_follow: bool) -> None:
        """Wait for all ranks, and load the metrics' networks on this rank's device.

        Usually the models leave the GPU first.
        """
        request, shard = self.request, self.request.shard
        if shares_gpu(request) and not _models_stay_on_gpu(request, more_rounds_may_follow):
            unload(request.models)
        shard.wait()  # until rank 0 has written the manifests, which list each model's samples
        if self.all_ranks_have_networks:
            return
        failures = shard.gather(failures_in(self.networks))[0]  # no rank retries what has failed on rank 0
        # Rank 0 has loaded the networks in `prepare_run`, and has kept them unless the models needed the GPU.
        is_still_loaded = shard.rank == 0 and not shares_gpu(request)
        if not is_still_loaded:
            self.networks = load_networks(request, self.folders, earlier_failures=failures)
        # All ranks keep only the networks of rank 0, although a rank with a larger GPU may have loaded more.
        names_on_rank_0 = shard.gather(list(self.networks))[0]
        self.networks = {name: network for name, network in self.networks.items() if name in names_on_rank_0}
        self.all_ranks_have_networks = True


def _models_stay_on_gpu(request: Request, more_rounds_may_follow: bool) -> bool:
    """Return whether the models stay loaded while the metrics' networks use the same GPU.

    They can stay only if a later round may sample them again, and then for either of two reasons. The GPU has room
    for the networks too, or reloading a model would run a user's code a second time.
    """
    return more_rounds_may_follow and (has_free_room(request.device) or not all(map(can_unload, request.models)))


def _samples_of(generation: Generation, request: Request, speeds: Mapping[str, Speed | None]) -> SampleFolder:
    """Return the folder of samples that a model has generated, with the model's speed and its input images."""
    name = generation.model.name
    inputs = {prompt.id: prompt.first_frame.path for prompt in generation.prompts.prompts if prompt.first_frame}
    return replace(read_media(request.out / name, request.suite.name), speed=speeds[name], inputs=inputs)


def _teacher_of_a_world(request: Request) -> str | None:
    """Return the name of the first model that is a test world's teacher, or None if there is no such model."""
    for model in request.models:
        if domain_of(model.domain).is_world and model.identity.get("kind") == "teacher":
            return model.name
    return None


@contextmanager
def _locked(request: Request, names: Sequence[str]) -> Iterator[None]:
    """Lock the folders of the results with these names inside this block. Only rank 0 holds the locks."""
    with ExitStack() as stack:
        if request.shard.rank == 0:
            for name in names:
                stack.enter_context(lock_folder(request.out / name))
        yield


def _add_scoring_bar(request: Request, all_media: Sequence[SampleFolder], bars: Progress) -> Sequence[Update]:
    """Add one progress bar for all folders, and return a function for each folder that updates the bar."""
    kind = "images" if request.suite.frames == 1 else "clips"
    names = ", ".join(media.name for media in all_media)
    sizes = [len(media.samples) for media in all_media]
    return add_joint_bar(bars, f"measuring {kind} of {names}{_rank_note(request)}", sizes)


def _rank_note(request: Request) -> str:
    """Return the note for the title of a progress bar in a distributed run, where only rank 0 shows its progress."""
    return f", process 1 of {request.shard.count}" if request.shard.count > 1 else ""
