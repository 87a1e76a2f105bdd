#!/usr/bin/env bash
# Checks both ways to install the committed HEAD, outside the checkout: a GoReleaser snapshot
# archive, and `go install` from a local Git URL. Each must run the README's quick start and serve
# the console. Needs Linux, Go, Git, curl and GoReleaser 2.6 or later.
#
#   check.sh       builds the archive for this machine
#   check.sh all   builds every archive
set -euo pipefail

readonly module=github.com/skeinmq/skein
readonly tag=v0.0.1       # exists only in the temporary clone
readonly host=127.92.50.1 # leaves the default addresses to a running `broker dev`
export CGO_ENABLED=0 GOFLAGS="-buildvcs=false -trimpath -ldflags=-w"

fail() {
  echo "check.sh: $*" >&2
  exit 1
}

cleanup() {
  if [[ -n $pid ]] && kill "$pid"; then wait "$pid" || true; fi
  rm -rf "$work"
}

build_archives() (
  cd "$work/source"
  if [[ $targets == host ]]; then
    sed -i "s/targets: \[.*/targets: [$platform]/" .goreleaser.yaml
  fi
  goreleaser release --snapshot --clean
  cd dist
  sha256sum --check checksums.txt
  mkdir "$work/archive"
  tar -xzf skein_*_"$platform".tar.gz -C "$work/archive"
  for file in LICENSE THIRD-PARTY-NOTICES skein.service completions/{broker.bash,_broker,broker.fish,broker.ps1}; do
    [[ -s $work/archive/$file ]] || fail "the archive lacks $file"
  done
)

# A private module cache keeps the temporary tag out of the real one, which supplies dependencies.
go_install() {
  local proxy
  proxy="file://$(go env GOMODCACHE)/cache/download,$(go env GOPROXY)"
  GOBIN=$work/installed GOMODCACHE=$work/modules GOPROXY=$proxy GONOPROXY=$module GOSUMDB=off \
    GIT_ALLOW_PROTOCOL=file GIT_CONFIG_COUNT=1 \
    GIT_CONFIG_KEY_0="url.file://$work/source.insteadOf" GIT_CONFIG_VALUE_0="https://$module" \
    go install -modcacherw "$module/cmd/broker@$tag"
}

# Prints the first tested code block of the README.
quick_start() {
  awk '/^<!-- tested:/ { found = 1; getline; next } found && /^```/ { exit } found' \
    "$work/source/README.md" | sed "s/127\.0\.0\.1/$host/g"
}

check_binary() {
  local broker=$1 version=$2 output
  output=$("$broker" version)
  [[ $output == "skein $version"* ]] || fail "$broker reports '$output', want version $version"

  "$broker" dev --bind "$host" >/dev/null &
  pid=$!
  curl -fs -o /dev/null --max-time 5 --retry 60 --retry-delay 1 --retry-all-errors \
    "http://$host:9253/healthz/ready" || fail "$broker did not become ready"
  output=$(timeout 60 bash -ec "$(quick_start)" 2>&1) || fail "the quick start failed: $output"
  [[ $output == *'"value":{"orderId":1}'* ]] || fail "the quick start returned no record: $output"
  output=$(curl -fsSL --max-time 10 "http://$host:9250/ui/") || fail "$broker serves no console"
  [[ $output == *"<html"* ]] || fail "the console is not an HTML page: $output"
  kill "$pid"
  wait "$pid"
  pid=
  echo "ok: $("$broker" version)"
}

targets=${1:-host}
[[ $targets == host || $targets == all ]] || fail "usage: check.sh [all]"
command -v goreleaser >/dev/null || fail "goreleaser is not in PATH"
platform=$(go env GOHOSTOS)_$(go env GOHOSTARCH)
root=$(git -C "$(dirname "$0")" rev-parse --show-toplevel)
work=$(mktemp -d)
pid=
trap cleanup EXIT

cd "$work"
git clone --quiet --no-tags "$root" source
git -C source tag "$tag"
build_archives
go_install
check_binary archive/broker "$tag-SNAPSHOT"
check_binary installed/broker "$tag "
