"""Looks after the locks, the GPU and the processes of a benchmark run, so that run.py shows only the steps.

run.py uses it like this:

    with started(request, folders, gates) as session:     # checks the request, and locks the folders of its results
        session.generate(work, bars)                      # the models make their samples
        for folder, bar in session.folders_to_score(work, bars):      # loads the metrics' networks, such as RAFT
            with session.scoring(folder, bar) as (scorer, progress):
                ...                                       # scores the folder, and writes its result

A run may take several such rounds, each of which adds prompts or seeds (until_decided.py).

The GPU: the models and the metrics' networks may not fit on it together, so they take turns. `generate` unloads the
networks, and `folders_to_score` unloads the models.

The processes: under torchrun, every process ("rank") makes the same calls. The ranks share the generating and the
scoring, and only rank 0 writes results. Without torchrun there is only rank 0.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, nullcontext
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pdmd.domains import domain_of
from pdmd.errors import UserError, during, note
from pdmd.io.console.progress import Update, add_joint_bar, no_progress, progress_bars
from pdmd.io.console.terminal import log
from pdmd.io.files import lock_folder
from pdmd.io.modes import ordinary_modes

from ..features.optional import failures_in
from ..generating.earlier import earlier_result, make_room_for_result, record_in
from ..judging.gate_files import Gates
from ..results.schema import Result
from ..results.stale import mark_stale
from ..samples.rounds import Round
from ..samples.sample_folder import SampleFolder
from ..scoring.for_comparisons import with_inputs
from ..scoring.raft_time import flops_of_folder, raft_time
from ..scoring.scorer import Scorer
from .like_base import check_without, with_chosen_flow, with_weights_of_base
from .models import Models, log_above_bars, rank_note, sampled_seeds
from .networks import (
    has_free_room,
    lasting_failures,
    load_networks,
    make_scorer,
    shares_gpu,
)
from .preparation import prepare_run
from .ranks import score_on_all_ranks
from .request import Request
from .unloaded import can_unload, give_back_memory, unload

if TYPE_CHECKING:
    from rich.progress import Progress


@contextmanager
def started(request: Request, matched: Sequence[SampleFolder], gates: Gates | None) -> Iterator[Session]:
    """Check a request, and yield its Session. The folders of its results stay locked inside the block.

    `matched` are the folders of samples that other tools have made (--media), with their files matched to prompts.
    `gates` are the limits by which the results will be judged against their base. Raises UserError for bad input.
    """
    if request.until_decided and request.base_file is None:
        raise UserError("until_decided needs a base; give the request a `base` or a `stored_base`")
    folders = [folder.named(name) for folder, name in zip(matched, request.media_names, strict=True)]
    if request.first_frames and request.suite.frames != 1:  # image to video: note the image that each clip starts from
        folders = [with_inputs(folder, request.first_frames) for folder in folders]
    request = with_chosen_flow(request, folders)
    request = with_weights_of_base(request)
    check_without(request, gates)
    generations, networks = prepare_run(request, folders, gates)
    models = Models(request, {generation.model.name: generation for generation in generations})

    # Two commands must not write the same result at once, so `pdmd bench` locks all its results for the whole run.
    # A run within `pdmd compare`, which writes no reports, may share a folder with other comparisons that run at the
    # same time. It locks the result of such a folder only while it scores it, in `scoring`.
    locked_names = request.names if request.reports else [model.name for model in request.models]
    with ExitStack() as locks:
        if request.shard.rank == 0:
            for name in locked_names:
                locks.enter_context(lock_folder(request.out / name))
            for folder in request.result_folders:
                make_room_for_result(folder)  # sets aside a baseline or a user's files
                if folder.name in locked_names and (earlier_result(folder) or record_in(folder)):
                    mark_stale(folder)
        yield Session(request, gates, models, folders, networks, locked_names)


@dataclass(frozen=True)
class Work:
    """What one round does.

    models   the models to sample and score, by name. Each maps to its Round, which says how many prompts and seeds
             it must have by the end. None means all samples: the model is not sampled in rounds
    folders  the folders of media, which are only scored
    """

    models: Mapping[str, Round | None]
    folders: Sequence[SampleFolder] = ()

    def is_final(self, name: str) -> bool:
        """Return whether no later round can change the result of this model or folder."""
        return self.models.get(name) is None


@dataclass
class Session:
    """A benchmark run that has started.

    models                   the models whose samples pdmd generates
    folders                  the folders of other tools' samples
    networks                 the metrics' networks by name, with an error in place of each network that has failed.
                             While the networks are unloaded, only those errors remain
    locked_names             the results whose folders are locked for the whole run
    all_ranks_have_networks  whether the networks are ready for scoring
    results                  the latest result of each model and folder, by name; only rank 0 has them
    """

    request: Request
    gates: Gates | None
    models: Models
    folders: Sequence[SampleFolder]
    networks: dict[str, Any]
    locked_names: Sequence[str]
    all_ranks_have_networks: bool = False
    results: dict[str, Result] = field(default_factory=dict)

    def generate(self, work: Work, bars: Progress) -> None:
        """Free the GPU for the models, and have them make their missing samples."""
        if self.all_ranks_have_networks and shares_gpu(self.request):
            # Keep only the errors, so that failed networks are not retried. One that only lacked memory is retried.
            self.networks = lasting_failures(self.networks)
            self.all_ranks_have_networks = False
            give_back_memory()
        self.models.generate(work.models, bars)

    def folders_to_score(self, work: Work, bars: Progress) -> list[tuple[SampleFolder, Update]]:
        """Load the metrics' networks, and return each folder of this round with its progress bar. The base comes first,
        because the other results refer to it."""
        shard = self.request.shard
        # If the ranks could not connect, each keeps its rank but has a `count` of 1. Rank 0 then scores everything.
        is_idle = shard.rank >= shard.count
        if is_idle:
            return []
        if shard.rank == 0:
            self._note_replaced_results(work)
        self._unload_models(work)
        shard.wait()  # until rank 0 has written the manifests, which list each model's samples
        if not self.all_ranks_have_networks:
            self._load_networks()

        folders = [*map(self.models.folder_of, work.models), *work.folders]
        folders.sort(key=lambda folder: folder.name != self.base)
        self._log_raft_time(folders)
        return list(zip(folders, self._add_scoring_bar(folders, bars), strict=True))

    @contextmanager
    def scoring(self, folder: SampleFolder, bar: Update) -> Iterator[tuple[Scorer, Update]]:
        """Yield the scorer and the progress bar for a folder, which rank 0 then scores inside the block.

        With several ranks, the work is done before the block: each rank measures its share of the folder, and the
        scores are gathered in the scorer's cache. Inside the block, rank 0 then finds them all in that cache.
        """
        request, shard = self.request, self.request.shard
        needs_lock = shard.rank == 0 and folder.name not in self.locked_names
        lock = lock_folder(request.out / folder.name, log) if needs_lock else nullcontext()
        with lock, during("measuring"), ordinary_modes():
            scorer = make_scorer(request, self.networks, folder.domain)
            if shard.count > 1:
                scorer = score_on_all_ranks(folder, scorer, shard, bar)
                bar = no_progress
            yield scorer, bar

    # What the run consists of

    @property
    def all_work(self) -> Work:
        """The work of a run without rounds: all models with all their prompts, and all folders."""
        return Work(dict.fromkeys(self.models.generations), self.folders)

    @property
    def base(self) -> str | None:
        """The name of the result that the others refer to, which is usually the base that the request names.

        Without one, the teacher of a built-in test world such as `sprites` serves as the base, because such a world
        measures the Fréchet distance of each other model's samples from the base's.
        """
        if self.request.base:
            return self.request.base
        for model in self.request.models:
            if domain_of(model.domain).is_world and model.identity.get("kind") == "teacher":
                return model.name
        return None

    @property
    def base_folder(self) -> Path | None:
        return self.request.out / self.base if self.base else None

    @property
    def result_files(self) -> list[Path]:
        """The path of each result.json on rank 0, and [] on the other ranks."""
        request = self.request
        return [request.out / name / "result.json" for name in request.names] if request.shard.rank == 0 else []

    # Taking turns on the GPU

    def _unload_models(self, work: Work) -> None:
        """Free the GPU for the metrics' networks, if the models are on it.

        If a later round may sample the models again, they stay for either of two reasons: the GPU has room for the
        networks too, or loading a model again would run a user's code a second time.
        """
        request = self.request
        if not shares_gpu(request):
            return
        more_rounds_may_follow = any(round and not round.is_last for round in work.models.values())
        if more_rounds_may_follow and (has_free_room(request.device) or not all(map(can_unload, request.models))):
            return
        unload(request.models)

    def _load_networks(self) -> None:
        """Load the metrics' networks on this rank's device. All ranks end up with the same networks as rank 0."""
        request, shard = self.request, self.request.shard
        failures = shard.gather(failures_in(self.networks))[0]  # no rank retries what has failed on rank 0
        # Rank 0 has loaded the networks in `prepare_run`, and has kept them unless the models needed the GPU.
        is_still_loaded = shard.rank == 0 and not shares_gpu(request)
        if not is_still_loaded:
            self.networks = load_networks(request, self.folders, self.gates, earlier_failures=failures)
        # All ranks keep only the networks of rank 0, although a rank with a larger GPU may have loaded more.
        names_on_rank_0 = shard.gather(list(self.networks))[0]
        self.networks = {name: network for name, network in self.networks.items() if name in names_on_rank_0}
        self.all_ranks_have_networks = True

    # What the user sees

    def progress_bars(self) -> Progress:
        return progress_bars(self.request.quiet or self.request.shard.rank > 0)

    def _add_scoring_bar(self, folders: Sequence[SampleFolder], bars: Progress) -> Sequence[Update]:
        """Add one progress bar for all folders, and return a function for each folder that updates the bar."""
        kind = "images" if self.request.suite.frames == 1 else "clips"
        names = ", ".join(folder.name for folder in folders)
        sizes = [len(folder.samples) for folder in folders]
        return add_joint_bar(bars, f"measuring {kind} of {names}{rank_note(self.request)}", sizes)

    def _log_raft_time(self, folders: Sequence[SampleFolder]) -> None:
        """Tell the user on rank 0 how long RAFT will take for these folders, if that is long."""
        flops = 0.0
        has_raft = "raft" in self.networks and "raft" not in failures_in(self.networks)
        if self.request.shard.rank == 0 and has_raft:
            flops = sum(map(flops_of_folder, folders))
        if sentence := raft_time(flops, self.request.device):
            log_above_bars(f"{sentence} Clips that it has measured before take no time.")

    def _note_replaced_results(self, work: Work) -> None:
        """Say if a round with few prompts is about to replace a complete result from an earlier command.

        For example, a first round of 16 prompts overwrites a result of all 220, which a table or a comparison may still
        need. The note is given only for students, which here means all models but the base.
        """
        for name, round in work.models.items():
            if round is None or not round.is_early:
                continue
            is_first_of_student = name != self.request.base and name not in self.results
            if is_first_of_student and sum(map(bool, sampled_seeds(self.request.out / name))) >= round.planned:
                replaced = f"has a result of all {round.planned} prompts, which the rounds replace"
                advice = "to get it back, repeat the command without --until-decided"
                note(f"{self.request.out / name} {replaced}; {advice}")
