#!/usr/bin/env bash
# Runs the combined-fault suite with the Python packages that it needs. See --help.
set -euo pipefail
here="$(cd "$(dirname "$0")" && pwd)"

packages="${XDG_CACHE_HOME:-$HOME/.cache}/skein-test/nemesis-$(cat "$here/requirements.txt" <(python3 -V) | cksum | cut -d' ' -f1)"
if [ ! -d "$packages" ]; then
  mkdir -p "$(dirname "$packages")"
  draft="$(mktemp -d "$packages.XXXXXX")"
  python3 -m pip install --quiet --target "$draft" -r "$here/requirements.txt"
  mv -T "$draft" "$packages" 2>/dev/null || rm -r "$draft" # another run was first
fi
PYTHONDONTWRITEBYTECODE=1 PYTHONPATH="$packages:$here/.." exec python3 -m nemesis "$@"
