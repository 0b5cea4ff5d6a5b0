name: Cache the dependencies
description: >-
  Restores a build folder with the checkouts and the compiled modules of the dependencies. Apus itself is
  compiled again, because the files of a new checkout have new times.
inputs:
  folder:
    description: The build folder
    default: .build-test
  saves:
    description: Whether a successful job saves the folder
    default: "false"
runs:
  using: composite
  steps:
    - id: key
      shell: bash
      env:
        FOLDER: ${{ inputs.folder }}
      run: |
        digest=$( (swift --version && cat Package.swift Scripts/debug-flags Scripts/build-release) | sha256sum)
        echo "value=swift$FOLDER-${digest%% *}" >> "$GITHUB_OUTPUT"
    - uses: actions/cache@v4
      if: inputs.saves == 'true'
      with:
        path: ${{ inputs.folder }}
        key: ${{ steps.key.outputs.value }}
    - uses: actions/cache/restore@v4
      if: inputs.saves != 'true'
      with:
        path: ${{ inputs.folder }}
        key: ${{ steps.key.outputs.value }}
