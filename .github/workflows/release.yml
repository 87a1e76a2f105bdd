name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: write # the draft release
  packages: write

concurrency: release-${{ github.ref }}

defaults:
  run:
    shell: bash -leo pipefail {0} # a login shell activates the micromamba environment

jobs:
  release:
    runs-on: ubuntu-24.04 # includes Buildah, npm and pip
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - name: Check that the source declares the tag's version
        run: |
          version=${GITHUB_REF_NAME#v}
          declared=$(jq -r .version package.json)
          if [[ ${version%%-*} != "$declared" ]]; then
            echo "::error::the tag is $GITHUB_REF_NAME, but the source declares version $declared"
            exit 1
          fi
      - uses: actions/setup-go@v5
        with:
          go-version: "1.27"
          check-latest: true
          cache: false
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v2
        with:
          environment-name: release
          create-args: goreleaser=2 syft=1 kubernetes-helm=4 oras=1
      - name: Build and push
        env:
          REGISTRY: ${{ vars.RELEASE_REGISTRY || format('ghcr.io/{0}', github.repository_owner) }}
          REGISTRY_USER: ${{ vars.RELEASE_USER || github.actor }}
          # GitHub's token must not go to another registry.
          REGISTRY_PASSWORD: ${{ !vars.RELEASE_REGISTRY && github.token || secrets.RELEASE_PASSWORD }}
        run: |
          oras login --username "$REGISTRY_USER" --password-stdin "${REGISTRY%%/*}" <<<"$REGISTRY_PASSWORD"
          bash deploy/release.sh "${REGISTRY,,}" "$GITHUB_REF_NAME"
      - name: Draft a release with the files
        env:
          GH_TOKEN: ${{ github.token }}
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md." dist/*/*
