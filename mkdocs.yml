# The documentation as a website: `nox -s docs` writes it into site/.
site_name: pdmd
theme:
  name: mkdocs
  color_mode: auto
  user_color_mode_toggle: true
  highlightjs: false  # a reader's browser would get it from a third party, and it guesses what language a line is in
nav:
  - Tutorial: tutorial.md
  - Install: [install.md, upgrade.md]
  - Train: [train.md, python.md, pipelines.md, cifar.md, teachers.md, paper.md, symptoms.md, export.md]
  - Measure: [measure.md, models.md, compare.md, same-seed.md, metrics.md]
  - How it works: [method.md, benchmark.md, findings.md, extend.md]
  - Reference: [commands.md, settings.md, api.md, json.md]
not_in_nav: index.md  # the site's name links to it
hooks: [docs/live/website.py]
extra_css: [website.css]
exclude_docs: |
  *.py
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
