name: versions
# Once a week: does pdmd work with the lowest versions that pyproject.toml allows, and with the newest that there are?
# And do the slow tests pass, and those of the paper's metrics with the makers' own weights?
on:
  workflow_dispatch:
  schedule:
    - cron: "0 4 * * 1"

permissions:
  contents: read

env:
  ORT_DISABLE_TELEMETRY: "1"
  WANDB_X_DISABLE_STATS: "true"

jobs:
  versions:
    strategy:
      fail-fast: false
      matrix:
        session: [lowest, slow, weights, newest]
    runs-on: ubuntu-latest
    timeout-minutes: 300  # two slow tests distil a published model
    env:  # `newest` takes the torch that pip gives on Linux, which is built for CUDA
      PIP_EXTRA_INDEX_URL: ${{ matrix.session != 'newest' && 'https://download.pytorch.org/whl/cpu' || '' }}
      PIP_NO_CACHE_DIR: "1"  # with a second copy of the wheels for CUDA, the runner's disk would be nearly full
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - run: pip install nox && nox -s ${{ matrix.session }}
