#!/usr/bin/env bash
# Runs fresh seeds of the combined-fault suite in each configuration, one at a time.
# It starts no further round of the configurations after LIMIT seconds. The options are those of run.sh.
set -euo pipefail
if [ $# -lt 3 ]; then
  echo "usage: $0 BROKER LIMIT SECONDS [CONFIG...] [OPTION...]" >&2
  exit 2
fi
broker="$1" limit="$2" seconds="$3"
shift 3
configs=()
while [ $# -gt 0 ] && [[ "$1" != -* ]]; do
  configs+=("$1")
  shift
done
[ ${#configs[@]} -gt 0 ] || configs=(single two three five interval tiered)

failed=0
while true; do
  for config in "${configs[@]}"; do
    run=("$(dirname "$0")/run.sh" "$broker" "$RANDOM" "$seconds" --config "$config" "$@")
    if output="$(bash "${run[@]}" 2>&1)"; then
      echo "ok   ${run[*]}"
    else
      printf '%s\nFAIL %s\n' "$output" "${run[*]}"
      failed=1
    fi
  done
  [ "$SECONDS" -lt "$limit" ] || break
done
exit "$failed"
