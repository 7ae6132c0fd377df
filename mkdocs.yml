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
      - Tutorial and terms: start.md
  - Train:
      - Train a student: train.md
      - GPUs, memory and cost: gpus.md
      - Export: export.md
      - Troubleshoot: symptoms.md
      - Your own PyTorch module: python.md
      - Methods and findings: methods.md
  - Evaluate:
      - Evaluate a model: evaluate.md
      - Fail a CI job: ci.md
      - Check one sample: same-seed.md
  - Extend: extend.md
  - Reference:
      - Commands: commands.md  # the hook generates it
      - Settings: settings.md
      - Supported models: models.md
      - Suites and metrics: metrics.md
      - Gates and verdicts: gates.md
      - Files and JSON: files.md
      - Python: api.md
not_in_nav: index.md  # the site's name links to it
hooks: [docs/live/website.py]
extra_css: [website.css]
exclude_docs: |
  *.py
  __pycache__/
  live/
markdown_extensions: [fenced_code, tables, toc]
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
