# Builds the archives and their SBOMs for deploy/release.sh.
version: 2
project_name: skein
env: [CGO_ENABLED=0]

before:
  hooks:
    - go build -trimpath -o bin/broker ./cmd/broker
    - mkdir -p bin/completions
    - sh -c 'bash deploy/notices.sh linux darwin windows > bin/THIRD-PARTY-NOTICES'
    - sh -c 'bin/broker completion bash > bin/completions/broker.bash'
    - sh -c 'bin/broker completion zsh > bin/completions/_broker'
    - sh -c 'bin/broker completion fish > bin/completions/broker.fish'
    - sh -c 'bin/broker completion powershell > bin/completions/broker.ps1'

builds:
  - main: ./cmd/broker
    binary: broker
    # Keep this on one line: deploy/release.sh reads and replaces it.
    targets: [linux_amd64, linux_arm64, darwin_amd64, darwin_arm64, windows_amd64]
    flags: [-trimpath]
    ldflags: ["-s -w -X main.release=v{{ .Version }}"]
    mod_timestamp: "{{ .CommitTimestamp }}"

archives:
  - formats: [tar.gz]
    format_overrides:
      - goos: windows
        formats: [zip]
    files:
      - LICENSE
      - README.md
      - CHANGELOG.md
      - src: bin/THIRD-PARTY-NOTICES
        strip_parent: true
      - src: deploy/systemd/skein.service
        strip_parent: true
      - src: bin/completions/*
        dst: completions
        strip_parent: true

sboms:
  - artifacts: archive
    documents: ["{{ .ArtifactName }}.spdx.json"]
    args: [$artifact, --output, spdx-json=$document]
    env: [SYFT_CHECK_FOR_APP_UPDATE=false]

checksum:
  name_template: checksums.txt

changelog:
  disable: true # CHANGELOG.md has the release notes

release:
  disable: true # the release workflow uploads these files with the others
