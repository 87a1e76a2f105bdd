#!/usr/bin/env bash
# Compares next runs in every built-in time zone with PyPI's current tzdata.
# With -update, it first replaces the built-in zones.
set -euo pipefail
cd "$(dirname "$0")/.."
work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT

python3 -m pip install --quiet --target "$work" tzdata
if [ "${1:-}" = -update ]; then
  PYTHONPATH="$work" python3 testdata/zones.py pack zoneinfo.zip
fi
PYTHONPATH="$work" python3 testdata/zones.py cases "$work/cases"
ZONEINFO="$PWD/zoneinfo.zip" go test -count=1 -run NextRunsAgree . -cases "$work/cases"
