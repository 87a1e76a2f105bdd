name: CI

on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  ci:
    strategy:
      fail-fast: false
      matrix:
        lane: [static, models, packages, clients, clusters, race]
    uses: ./.github/workflows/lane.yml
    with:
      lane: ${{ matrix.lane }}
      minutes: 60
