import argparse
from pathlib import Path

from pdmd.reproduce.students import ReproduceOptions
from tests.scripts.saved_students import complete

from .page import plot, tables
from .students import Study

parser = argparse.ArgumentParser()
parser.add_argument("--runs", type=Path, default=ReproduceOptions.runs)
parser.add_argument("--out", type=Path, default=ReproduceOptions.out)
options = ReproduceOptions(**vars(parser.parse_args()))
study = Study(options)
complete(options, study.all_students())  # all at once, so that several processes can share them
print(*tables(study), sep="\n\n")
plot(study, options.out / "shift.png")
