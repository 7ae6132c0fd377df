name: systems
# Once a week: does a comparison run on Windows and macOS?
on:
  workflow_dispatch:
  schedule:
    - cron: "0 5 * * 1"

permissions:
  contents: read

env:
  ORT_DISABLE_TELEMETRY: "1"
  WANDB_X_DISABLE_STATS: "true"

jobs:
  compare:
    strategy:
      fail-fast: false
      matrix:
        system: [windows-latest, macos-latest]
    runs-on: ${{ matrix.system }}
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - run: pip install -c constraints.txt -r compare-only.txt
      - run: pip install --no-deps .
      - run: python -m tests.support.two_folders .
      - run: pdmd compare base student
      - run: pdmd compare bench/motion/base bench/motion/student --json comparison.json
