name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  nightly:
    strategy:
      fail-fast: false
      matrix:
        lane: [full-static, full-models, full-clients, full-clusters, full-race,
          soak-simulator, soak-seeds, soak-faults, soak-outages, soak-loads,
          soak-clients, soak-race, soak-clusters, soak-nemesis,
          ecosystem, audit]
    uses: ./.github/workflows/lane.yml
    with:
      lane: ${{ matrix.lane }}
      minutes: 350 # a hosted runner ends a job after 360
