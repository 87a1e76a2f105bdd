# Builds the release archives. See "Making a release" in CONTRIBUTING.md.
version: 2
project_name: skein

before:
  hooks:
    - go build -o bin/broker ./cmd/broker
    - mkdir -p bin/completions
    - sh -c 'bash deploy/notices.sh linux darwin windows > bin/THIRD-PARTY-NOTICES'
    - sh -c 'bin/broker completion bash > bin/completions/broker.bash'
    - sh -c 'bin/broker completion zsh > bin/completions/_broker'
    - sh -c 'bin/broker completion fish > bin/completions/broker.fish'
    - sh -c 'bin/broker completion powershell > bin/completions/broker.ps1'

builds:
  - main: ./cmd/broker
    binary: broker
    # Keep this on one line: test/repo/release/check.sh replaces it to build only for the host.
    targets: [linux_amd64, linux_arm64, darwin_amd64, darwin_arm64, windows_amd64]
    env: [CGO_ENABLED=0]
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

checksum:
  name_template: checksums.txt

changelog:
  disable: true # CHANGELOG.md has the release notes

release:
  github: {owner: skeinmq, name: skein}
  draft: true
