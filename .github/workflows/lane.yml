name: One lane of .ci/run

on:
  workflow_call:
    inputs:
      lane:
        type: string
        required: true
      minutes:
        type: number
        required: true

permissions:
  contents: read

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ inputs.minutes }}
    # .ci/run installs Debian's packages, and needs root for network namespaces and mounts.
    container:
      image: golang:1.27-bookworm
      options: --privileged --init --volume /dev:/dev --volume /tmp
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the upgrade tests build earlier releases
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
          micromamba-binary-path: /usr/local/bin/micromamba
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: bash .ci/run "$LANE"
        env:
          LANE: ${{ inputs.lane }}
          SKEIN_CI_OUT: /tmp/results
      - uses: actions/upload-artifact@v4
        if: ${{ !cancelled() }}
        with:
          name: logs-and-durations-${{ inputs.lane }}
          path: /tmp/results
      - uses: actions/upload-artifact@v4
        if: ${{ failure() }}
        with:
          name: failed-runs-${{ inputs.lane }}
          path: |
            /tmp/skein-failed-*
            /tmp/nemesis-*
          if-no-files-found: ignore
