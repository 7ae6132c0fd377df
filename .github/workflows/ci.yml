name: ci
on: [push, pull_request]

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

env:
  ORT_DISABLE_TELEMETRY: "1"
  WANDB_X_DISABLE_STATS: "true"

jobs:
  tests:
    runs-on: ubuntu-latest
    timeout-minutes: 75
    env:
      # The runner has no GPU: torch and torchvision come from the CPU index (their +cpu builds count as newer
      # than the package index's CUDA builds of the same version), everything else from the package index.
      PIP_EXTRA_INDEX_URL: https://download.pytorch.org/whl/cpu
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
          cache: pip
          cache-dependency-path: constraints.txt
      - run: bash .ci/run
      - run: cat bench/regression/pans/regression.md >> "$GITHUB_STEP_SUMMARY" || true
        if: always()
      - if: always()
        uses: actions/upload-artifact@v7
        with:
          name: regression
          path: bench/regression/pans/regression.*
  long:
    runs-on: ubuntu-latest
    timeout-minutes: 120  # an hour of CPU time, and a private repository's runner has one physical core
    env:
      PIP_EXTRA_INDEX_URL: https://download.pytorch.org/whl/cpu
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
          cache: pip
          cache-dependency-path: constraints.txt
      - run: pip install -c constraints.txt nox && nox -s long
