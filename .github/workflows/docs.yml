name: docs
# Publishes the documentation and the live page as a website. Pushes are skipped until GitHub Pages is switched on:
# under Settings > Pages, choose the source "GitHub Actions", and then start this workflow once by hand.
on:
  workflow_dispatch:
  push:
    branches: [main]
    paths: ["docs/**", "README.md", "mkdocs.yml", "pdmd/**", "benchmark/api.py", "benchmark/commands/**"]

permissions:
  contents: read
  pages: write
  id-token: write

concurrency:
  group: docs
  cancel-in-progress: false  # the first run trains for 20 minutes

env:
  ORT_DISABLE_TELEMETRY: "1"
  WANDB_X_DISABLE_STATS: "true"

jobs:
  docs:
    if: github.event.repository.has_pages || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    timeout-minutes: 90
    env:
      PIP_EXTRA_INDEX_URL: https://download.pytorch.org/whl/cpu
    environment:
      name: github-pages
      url: ${{ steps.publish.outputs.page_url }}
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
          cache: pip
          cache-dependency-path: constraints.txt
      # The live page's students: trained again, for 20 minutes, only if something changes them.
      - id: students
        uses: actions/cache/restore@v6
        with:
          path: runs/site
          key: students-${{ hashFiles('pdmd/*.py', 'pdmd/train/**/*.py', 'pdmd/guards/*', 'pdmd/config/**/*.py', 'pdmd/config/recipes/*.toml', 'pdmd/teachers/**/*.py', 'pdmd/sprites/teacher/**') }}
      - run: pip install -c constraints.txt nox && nox -s site
      # Saved here, because actions/cache saves nothing if publishing fails.
      - if: steps.students.outputs.cache-hit != 'true'
        uses: actions/cache/save@v6
        with:
          path: runs/site
          key: ${{ steps.students.outputs.cache-primary-key }}
      - uses: actions/upload-pages-artifact@v5
        with:
          path: site
      - id: publish
        uses: actions/deploy-pages@v5
