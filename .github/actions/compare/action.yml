name: Compare with pdmd
description: Did a student lose motion or diversity? Answers in the job's summary, a comment, annotations and a page.
inputs:
  base:
    description: A baseline or another result. With `student`, it can also be a video, an image or a folder of them
    required: true
  model:
    description: The model under test, which `pdmd bench` samples and judges
    default: ""
  student:
    description: In place of `model`, its file, folder or result, which `pdmd compare` judges
    default: ""
  options:
    description: More options of that command, such as `--gates gates.toml`. Only a pass succeeds, unless `--allow-undecided` or `--report-only` is among them
    default: ""
  name:
    description: Names the comment and the page; a second comparison of a pull request needs another name
    default: pdmd
  token:
    description: For the comment; the job needs `permissions` with `pull-requests` set to `write`
    default: ${{ github.token }}
outputs:
  verdict:
    description: "`passed`, `undecided` or `failed`"
    value: ${{ steps.report.outputs.verdict }}
  passed:
    description: "`true` if the verdict is `passed`, else `false`"
    value: ${{ steps.report.outputs.passed }}
  summary:
    description: The verdict in one line
    value: ${{ steps.report.outputs.summary }}
runs:
  using: composite
  steps:
    - id: compare
      shell: bash
      env:
        BASE: ${{ inputs.base }}
        MODEL: ${{ inputs.model }}
        STUDENT: ${{ inputs.student }}
        OPTIONS: ${{ inputs.options }}
        NAME: ${{ inputs.name }}
      run: ORT_DISABLE_TELEMETRY="${ORT_DISABLE_TELEMETRY-1}" python3 "$GITHUB_ACTION_PATH/compare.py"
    - id: page
      continue-on-error: true  # a failed upload must not hide the verdict
      uses: actions/upload-artifact@v7
      with:
        name: ${{ inputs.name }}.html  # overwrites the page of an earlier attempt
        path: ${{ steps.compare.outputs.page }}
        archive: false  # so a browser shows it
        overwrite: true
        if-no-files-found: ignore
    - id: report
      shell: bash
      env:
        FOLDER: ${{ steps.compare.outputs.folder }}
        CODE: ${{ steps.compare.outputs.code }}
        PAGE: ${{ steps.page.outputs.artifact-url }}
        NAME: ${{ inputs.name }}
        TOKEN: ${{ inputs.token }}
      run: python3 "$GITHUB_ACTION_PATH/report.py"
