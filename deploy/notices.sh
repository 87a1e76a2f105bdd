#!/usr/bin/env bash
# Prints the license and notice files of Go and of every module that the broker links. Archives and
# the image carry the output as THIRD-PARTY-NOTICES. Fails if a module has no license file.
#
#   notices.sh [GOOS...]   default: the system that Go builds for
set -euo pipefail
shopt -s nullglob nocaseglob
export LC_ALL=C CGO_ENABLED=0
cd "$(dirname "$0")/.."
(($#)) || set -- "$(go env GOOS)"

readonly format='{{with .Module}}{{if not .Main}}{{.Path}} {{.Version}}|{{.Dir}}|{{$.Dir}}{{end}}{{end}}'
packages=$(for os; do GOOS=$os go list -deps -f "$format" ./cmd/broker || exit; done | sort -u)

# Some distributions keep Go's license outside GOROOT. golang.org/x/sys has the same one.
go_license=$(go env GOROOT)/LICENSE
[[ -f $go_license ]] || go_license=$(go list -m -f '{{.Dir}}' golang.org/x/sys)/LICENSE

section() {
  printf '\n======== %s ========\n\n' "$1"
  cat "$2"
}

echo "Skein includes the following software."
section "Go standard library: LICENSE" "$go_license"

# A package can have a license of its own, so search from its directory up to the module's.
printed=
while IFS='|' read -r module root dir; do
  licensed=
  while [[ $dir == "$root"* ]]; do
    for file in "$dir"/{licen[cs]e,copying,notice,patents}*; do
      [[ -f $file && $file != *.go ]] || continue
      case ${file##*/} in [LlCc]*) licensed=yes ;; esac
      [[ $printed != *"|$file|"* ]] || continue
      printed+="|$file|"
      section "$module: ${file#"$root"/}" "$file"
    done
    dir=${dir%/*}
  done
  [[ $licensed ]] || { echo "notices.sh: $module has no license file" >&2; exit 1; }
done <<<"$packages"
