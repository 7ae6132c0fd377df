name: regression
# Trains the default students from fixed seeds, runs the suites, and compares with reports/baselines/.
# It also compares students with their teachers by the paper's four metrics. GitHub sets CI, so the job fails if it
# cannot fetch their weights.
on:
  workflow_dispatch:
  schedule:
    - cron: "0 3 * * *"
  push:
    branches: [main]
    paths: ["pdmd/**", "benchmark/**", "prompts/**", "reports/baselines/**", "tests/sessions/**", "constraints.txt"]

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

env:
  ORT_DISABLE_TELEMETRY: "1"
  WANDB_X_DISABLE_STATS: "true"

jobs:
  regression:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    env:
      PIP_EXTRA_INDEX_URL: https://download.pytorch.org/whl/cpu
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
          cache: pip
          cache-dependency-path: constraints.txt
      - run: pip install -c constraints.txt nox && nox -s regression
      - run: cat bench/regression/paper/*.md >> "$GITHUB_STEP_SUMMARY" || true
        if: always()
      - run: echo "$PWD/.nox/regression/bin" >> "$GITHUB_PATH"
        if: always()
      - uses: ./.github/actions/compare
        if: always()
        with:
          name: motion
          base: reports/baselines/motion
          student: bench/regression/motion/sprites
          options: --gates reports/baselines/motion/gates.toml
      - uses: ./.github/actions/compare
        if: always()
        with:
          name: diversity
          base: reports/baselines/diversity
          student: bench/regression/diversity/sprites
          options: --gates reports/baselines/diversity/gates.toml
      - uses: ./.github/actions/compare
        if: always()
        with:
          name: motion-i2v
          base: reports/baselines/motion-i2v
          student: bench/regression/motion-i2v/sprites-i2v
          options: --gates reports/baselines/motion-i2v/gates.toml
      - if: always()
        uses: actions/upload-artifact@v7
        with:
          name: regression
          path: |
            bench/regression/*/*/
            bench/regression/pans/
            bench/regression/paper/
            runs/regression/*/metrics.jsonl
