import argparse
from pathlib import Path

from pdmd.reproduce.students import ReproduceOptions

from .students import Study, complete

parser = argparse.ArgumentParser()
parser.add_argument("--runs", type=Path, default=ReproduceOptions.runs)
parser.add_argument("--out", type=Path, default=ReproduceOptions.out)
options = ReproduceOptions(command="python -m tests.scripts.time_shift", **vars(parser.parse_args()))
complete(options, Study(options).all_students())
