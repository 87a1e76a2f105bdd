#!/usr/bin/env bash
# Runs fresh seeds of the combined-fault suite in each configuration, one at a time.
set -euo pipefail
if [ $# -lt 3 ]; then
  echo "usage: $0 BROKER SEEDS SECONDS [CONFIG...]" >&2
  exit 2
fi
broker="$1" seeds="$2" seconds="$3"
shift 3
[ $# -gt 0 ] || set -- single two three five interval tiered

failed=0
for ((i = 0; i < seeds; i++)); do
  for config in "$@"; do
    run=("$(dirname "$0")/run.sh" "$broker" "$RANDOM" "$seconds" --config "$config")
    if output="$(bash "${run[@]}" 2>&1)"; then
      echo "ok   ${run[*]}"
    else
      printf '%s\nFAIL %s\n' "$output" "${run[*]}"
      failed=1
    fi
  done
done
exit "$failed"
