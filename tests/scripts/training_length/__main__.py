import argparse
from pathlib import Path

from pdmd.reproduce.students import ReproduceOptions

from .students import Study

parser = argparse.ArgumentParser()
parser.add_argument("--runs", type=Path, default=ReproduceOptions.runs)
parser.add_argument("--out", type=Path, default=ReproduceOptions.out)
study = Study(ReproduceOptions(**vars(parser.parse_args())))
study.train_all()
