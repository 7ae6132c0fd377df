import argparse
from pathlib import Path

from pdmd.reproduce.students import ReproduceOptions

from .page import gain_of_validations_choice, plot, tables
from .students import Study

parser = argparse.ArgumentParser()
parser.add_argument("--runs", type=Path, default=ReproduceOptions.runs)
parser.add_argument("--out", type=Path, default=ReproduceOptions.out)
study = Study(ReproduceOptions(**vars(parser.parse_args())))
study.train_all()
print(*tables(study), sep="\n\n")
print(f"validation's choice gains {gain_of_validations_choice(study)} points of motion")
plot(study, study.options.out / "length.png")
