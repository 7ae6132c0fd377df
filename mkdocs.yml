# The documentation as a website: `nox -s docs` writes it into site/.
site_name: pdmd
theme:
  name: mkdocs
  color_mode: auto
  user_color_mode_toggle: true
  highlightjs: false  # a reader's browser would get it from a third party, and it guesses what language a line is in
nav:
  - Start:
      - Install: install.md
      - Tutorial: tutorial.md
      - Concepts: concepts.md
      - Index of the manual: contents.md
  - Train:
      - A diffusers model: train.md
      - Stable Diffusion and other pipelines: pipelines.md
      - Your own PyTorch module: python.md
      - An unconditional U-Net: cifar.md
      - GPUs and memory: teachers.md
      - Watch a run: monitor.md
      - Log to a tracker: logging.md
      - Resume or move a run: resume.md
      - Use a student elsewhere: export.md
      - Troubleshoot a student: symptoms.md
  - Evaluate:
      - Benchmark a model: models.md
      - Measure existing files: measure.md
      - Compare two models: compare.md
      - Read a report: reading.md
      - Fail a CI job: ci.md
      - The GitHub action: github.md
      - Check one sample: same-seed.md
      - The paper's tables: paper-tables.md
      - Let people vote: vote.md
      - Work offline: offline.md
  - Extend:
      - Change the method: extend.md
      - Add a metric: own-metric.md
      - Add a model family: own-family.md
  - Reference:
      - Glossary: glossary.md
      - Commands: commands.md
      - Settings: settings.md
      - Methods and recipes: methods.md
      - Supported models: supported-models.md
      - pdmd.json: pdmd-json.md
      - Suites: suites.md
      - Metrics: metrics.md
      - Artefacts: artefacts.md
      - Gates and verdicts: gates.md
      - The metrics' weights: weights.md
      - Files: files.md
      - JSON: json.md
      - Python: api.md
      - Environment and versions: environment.md
      - Upgrade: upgrade.md
  - Background:
      - How distillation works: method.md
      - How the benchmark works: benchmark.md
      - Findings: findings.md
      - The paper's experiments: paper.md
not_in_nav: index.md  # the site's name links to it
hooks: [docs/live/website.py]
extra_css: [website.css]
exclude_docs: |
  *.py
  __pycache__/
  live/
markdown_extensions: [tables, toc]
plugins:
  - search
  - mkdocstrings:
      handlers:
        python:
          paths: [.]
          options:
            docstring_style: null
            heading_level: 2
            members_order: source
            separate_signature: true
            show_root_heading: true
            show_signature_annotations: true
strict: true
validation:
  anchors: warn
