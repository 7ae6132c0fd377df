name: faults
# Kills, small disks, damaged and hostile files, and training on simulated GPUs: every night, and if a file changes that
# reads, writes or runs networks.
on:
  workflow_dispatch:
  schedule:
    - cron: "0 2 * * *"
  push:
    paths:
      - "pdmd/io/**"
      - "pdmd/run.py"
      - "pdmd/train/saved_state/checkpoints.py"
      - "pdmd/train/loop.py"
      - "pdmd/train/networks.py"
      - "pdmd/train/preparation.py"
      - "pdmd/train/preparing/**"
      - "pdmd/train/task.py"
      - "pdmd/config/settings.py"
      - "pdmd/train/trainers/run_trainer.py"
      - "pdmd/trainer.py"
      - "pdmd/regression.py"
      - "pdmd/train/saved_state/resume.py"
      - "pdmd/export/**"
      - "pdmd/step.py"
      - "pdmd/trainees.py"
      - "pdmd/media/**"
      - "pdmd/train/memory/**"
      - "pdmd/distributed/**"
      - "pdmd/teachers/**"
      - "benchmark/*.py"
      - "benchmark/generating/**"
      - "benchmark/running/**"
      - "benchmark/samples/**"
      - "benchmark/render/**"
      - "benchmark/results/**"

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

env:
  ORT_DISABLE_TELEMETRY: "1"
  WANDB_X_DISABLE_STATS: "true"

jobs:
  faults:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    env:
      PIP_EXTRA_INDEX_URL: https://download.pytorch.org/whl/cpu
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
          cache: pip
          cache-dependency-path: constraints.txt
      - run: pip install -c constraints.txt nox
      # Only root may mount the small disks, and PDMD_NO_SKIPS fails the job if a test is skipped.
      # The variables are named, because Ubuntu's sudo-rs ignores a bare --preserve-env.
      - run: sudo --preserve-env=CI,PIP_EXTRA_INDEX_URL,WANDB_X_DISABLE_STATS env "PATH=$PATH" PDMD_NO_SKIPS=1 nox -s faults -- -rs
