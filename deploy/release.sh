#!/usr/bin/env bash
# Builds the committed HEAD as a release, and pushes it to an OCI registry.
#
#   bash deploy/release.sh [OPTION...] REGISTRY VERSION
#   bash deploy/release.sh registry.example/team 1.2.3
#
#   REGISTRY/skein:VERSION          the image
#   REGISTRY/charts/skein:VERSION   the chart, pinned to the image's digest
#   REGISTRY/skein-files:VERSION    archives, SBOMs, libraries and checksums; also in dist/VERSION
#
#   --targets A,B   build only these targets of .goreleaser.yaml, such as linux_amd64,linux_arm64
#   --plain-http    connect to the registry without TLS
#
# RELEASING.md lists the tools that it needs.
set -euo pipefail
umask 022 # the image's user must be able to read its files

fail() {
  echo "release.sh: $*" >&2
  exit 1
}

parse_arguments() {
  local operands=()
  while (($#)); do
    case $1 in
      -h | --help)
        sed -n '2,/^set /s/^# \?//p' "$0"
        exit
        ;;
      --plain-http) plain_http=true ;;
      --targets=*) targets=${1#*=} ;;
      --targets)
        (($# > 1)) || fail "--targets needs a value"
        shift
        targets=$1
        ;;
      -*) fail "unknown option $1; see --help" ;;
      *) operands+=("$1") ;;
    esac
    shift
  done
  ((${#operands[@]} == 2)) || fail "expected REGISTRY and VERSION; see --help"
  registry=${operands[0]#oci://}
  registry=${registry%/}
  version=${operands[1]#v}
}

check_arguments() {
  # Some tools would send a name without a host to Docker Hub.
  local host='(localhost|[a-z0-9.-]+:[0-9]+|[a-z0-9-]+\.[a-z0-9.-]+)'
  [[ $registry =~ ^$host(/[a-z0-9][a-z0-9._-]*)*$ ]] ||
    fail "invalid registry \"$registry\": must be HOST[:PORT][/PATH] in lower case, such as registry.example/team"

  # Go, Helm, npm and pip all accept these versions.
  local number='(0|[1-9][0-9]*)'
  [[ $version =~ ^$number\.$number\.$number(-(dev|alpha|beta|rc)\.$number)?$ ]] ||
    fail "invalid version \"$version\": must be X.Y.Z, optionally followed by -dev.N, -alpha.N, -beta.N or -rc.N"

  local target
  for target in ${targets//,/ }; do
    [[ ,$all_targets, == *,"$target",* ]] || fail "unknown target \"$target\": choose from $all_targets"
  done
  [[ $targets == *linux_* ]] || fail "--targets must include a Linux target, for the image"
}

check_tools() {
  local tool missing=()
  for tool in git go goreleaser syft buildah helm oras npm pip; do
    command -v "$tool" >/dev/null || missing+=("$tool")
  done
  ((${#missing[@]} == 0)) || fail "not in PATH: ${missing[*]}; see RELEASING.md"
}

# Uploading an unreferenced blob finds a wrong address or a missing login before the long build.
check_registry() {
  local repository
  for repository in "$registry"/{skein,skein-files,charts/skein}; do
    oras blob push --plain-http="$plain_http" "$repository" "$root/LICENSE" >/dev/null ||
      fail "cannot push to $repository: check the address and your login, or use --plain-http if it has no TLS"
  done
}

cleanup() {
  buildah manifest rm "$manifest" &>/dev/null || true # it may not exist yet
  rm -rf "$work"
}

# replace_line FILE PATTERN LINE replaces the only line that matches.
replace_line() {
  [[ $(grep -c "$2" "$1") == 1 ]] || fail "$1 must have exactly one line that matches '$2'"
  sed -i "/$2/s|.*|$3|" "$1"
}

# The tag and the edited versions exist only in this clone.
enter_clone() {
  if [[ $(git -C "$root" status --porcelain) ]]; then
    echo "release.sh: warning: uncommitted changes are not part of the release" >&2
  fi
  git -c advice.detachedHead=false clone --quiet --no-tags "$root" "$work/source"
  cd "$work/source"
  git tag --no-sign "v$version"
}

build_archives() {
  cp .goreleaser.yaml "$work/goreleaser.yaml"
  replace_line "$work/goreleaser.yaml" '^    targets:' "    targets: [$targets]"
  goreleaser release --config "$work/goreleaser.yaml" --timeout 2h
  find dist -maxdepth 1 -type f -name 'skein_*' -exec cp {} "$files" \;
}

build_libraries() {
  replace_line clients/python/pyproject.toml '^version =' "version = \"$version\""
  pip wheel --quiet --no-deps --wheel-dir "$files" ./clients/python
  replace_line clients/typescript/package.json '^  "version":' "  \"version\": \"$version\","
  (cd clients/typescript && npm pack --loglevel=error --pack-destination "$files")
}

# The image is the Dockerfile's last stage. A directory replaces its build stage, so that the image has
# the same binary as the archive, and building it needs no base image, daemon or emulator.
build_image() {
  local stage=$work/stage target
  install -d "$stage/data"
  install -d -m 1777 "$stage/out/tmp"
  install -m 644 bin/THIRD-PARTY-NOTICES "$stage/out"
  # certifi has Mozilla's roots. This machine's bundle may also trust private authorities.
  pip install --quiet --target "$work/roots" certifi
  install -D -m 644 "$work/roots/certifi/cacert.pem" "$stage/out/etc/ssl/certs/ca-certificates.crt"

  for target in ${targets//,/ }; do
    [[ $target == linux_* ]] || continue
    install dist/skein_"$target"*/broker "$stage/out"
    # The OCI format would drop HEALTHCHECK.
    buildah build --format docker --pull-never --platform "${target/_//}" --manifest "$manifest" \
      --build-context build="$stage" --timestamp "$(git log -1 --format=%ct)" \
      --label org.opencontainers.image.version="$version" \
      --label org.opencontainers.image.revision="$(git rev-parse HEAD)" .
  done
}

push_image() {
  local options=(--all --format v2s2 --digestfile "$work/digest")
  [[ $plain_http == false ]] || options+=(--tls-verify=false)
  buildah manifest push "${options[@]}" "$manifest" "docker://$registry/skein:$version"
  digest=$(<"$work/digest")
}

# The digest is part of appVersion, the default of image.tag. In image.digest, it would override a user's
# own tag, and `helm upgrade --reuse-values` would keep the previous release's image.
build_chart() {
  local chart=deploy/helm/skein
  replace_line $chart/values.yaml '^  repository: skein$' "  repository: $registry/skein"
  helm package $chart --version "$version" --app-version "$version@$digest" --destination "$files"
}

push_files() (
  cd "$files"
  sha256sum skein* >checksums.txt
  oras push --plain-http="$plain_http" --artifact-type application/vnd.skein.release \
    "$registry/skein-files:$version" skein* checksums.txt
)

root=$(cd "$(dirname "$0")/.." && pwd)
all_targets=$(sed -n 's/^    targets://p' "$root/.goreleaser.yaml" | tr -d '[] ')
targets=$all_targets
plain_http=false
parse_arguments "$@"
check_arguments
check_tools
check_registry

work=$(mktemp -d)
files=$work/files
manifest=localhost/skein-release:${work##*/}
trap cleanup EXIT
mkdir "$files"

enter_clone
build_archives
build_libraries
build_image
push_image
build_chart
push_files
# The chart is last, so that an interrupted release cannot be installed.
helm push --plain-http="$plain_http" "$files/skein-$version.tgz" "oci://$registry/charts"

mkdir -p "$root/dist"
rm -rf "$root/dist/$version"
mv "$files" "$root/dist/$version"

echo
echo "Image: $registry/skein:$version@$digest"
echo "Chart: oci://$registry/charts/skein --version $version"
echo "Files: $registry/skein-files:$version and $root/dist/$version"
