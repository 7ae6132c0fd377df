"""Builds pdmd as ../pyproject.toml describes it, but with fewer requirements, which an extra could only add to.

The requirements are those of compare-only.txt. OpenCV is left to the extra `opencv`, since pip would write the headless
package over the files of a user's opencv-python. The extra `all` has the other requirements.
"""

import re
import runpy
import tomllib
from pathlib import Path

from setuptools import setup

ROOT = Path(__file__).resolve().parents[1]
OPENCV = "opencv-python-headless"
OCR = ("rapidocr", "onnxruntime")  # rapidocr requires the headless OpenCV

settings = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))
project, layout = settings["project"], settings["tool"]["setuptools"]
requirements = {re.split("[<>=!]", line)[0]: line for line in project["dependencies"]}
for_comparing = set((ROOT / "compare-only.txt").read_text("utf-8").splitlines()) - {OPENCV}

setup(
    name=project["name"],
    version=runpy.run_path(str(ROOT / "pdmd/version.py"))["__version__"],
    description=project["description"],
    license_expression=project["license"],
    python_requires=project["requires-python"],
    install_requires=[line for name, line in requirements.items() if name in for_comparing],
    extras_require={
        "opencv": [requirements[OPENCV]],
        "all": [line for name, line in requirements.items() if name not in {*for_comparing, OPENCV, *OCR}],
    },
    entry_points={"console_scripts": [f"{name} = {target}" for name, target in project["scripts"].items()]},
    package_dir={package: f"../{folder}" for package, folder in layout["package-dir"].items()},
    # pyproject.toml calls every package "*", and setup() calls it "".
    package_data={package.strip("*"): files for package, files in layout["package-data"].items()},
    cmdclass={"build_py": runpy.run_path(str(ROOT / "docs/installed.py"))["BuildWithManual"]},
)
