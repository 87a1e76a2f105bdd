#!/usr/bin/env bash
# Verifies the models with spin: every size exhaustively without a violation, then every mutation with one, and
# every witness reached. Needs spin and gcc. Prints the states explored.
#
#   bash docs/internals/spec/check.sh          what CI runs, about a minute on two cores
#   bash docs/internals/spec/check.sh deep     larger sizes, minutes and up to 8 GiB of memory each
set -euo pipefail
models="$(cd "$(dirname "$0")" && pwd)"
work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT
export models work

# verify WANT OPTIMISE DEFINES... compiles and runs one verifier. WANT is `holds`, or the claim that must be violated.
verify() {
  local want="$1" level="$2" model=generations dir out
  shift 2
  case "$*" in -DK1=*|*' -DK1='*) model=joins ;; -DIDLE_LOG*) model=idle ;; esac
  dir="$(mktemp -d -p "$work")"
  cd "$dir"
  spin -a "$@" "$models/$model.pml" >spin.out
  gcc -w "-$level" -DSAFETY -DNOREDUCE -DMEMLIM=8000 -o pan pan.c
  ./pan "-w${hashbits:-24}" -m1000 >out || true
  out="$(sed -n 's/^pan:1: //p; s/^ *\([0-9]*\) states, stored.*/\1 states/p; s/^pan: elapsed time \([0-9.]*\).*/in \1 s/p' out | tr '\n' ' ')"
  if [ "$want" = holds ]; then
    if grep -q 'errors: 0' out && ! grep -q -e 'Search not completed' -e 'error: max search depth' out; then
      echo "holds: $* : $out"
    else
      echo "VIOLATED or not finished: $* : $out"; cat out; return 1
    fi
  elif grep -q "assertion violated .*$want" out; then
    echo "fails as it must: $* : $out"
  else
    echo "NOT $want: $* : $out"; return 1
  fi
}
export -f verify

# What holds, the largest first.
sizes='
holds O2 -DGENS=2 -DB0=1 -DB1=1 -DA0=1 -DA1=1
holds O2 -DB0=3 -DA0=0 -DCRASHES=1 -DLOSSES=1
holds O2 -DB0=2 -DA0=1 -DCRASHES=1
holds O2 -DB0=1 -DA0=2 -DCRASHES=1 -DLOSSES=1
holds O2 -DB0=2 -DA0=1 -DLOSSES=1
holds O2 -DGENS=2 -DB0=1 -DB1=1 -DA0=1 -DA1=0 -DCRASHES=1
holds O2 -DGENS=2 -DB0=1 -DB1=1 -DA0=1 -DA1=0 -DLOSSES=1
holds O0 -DK1=3 -DK2=1 -DK3=2
holds O0 -DK1=3 -DK2=3 -DK3=1
holds O0 -DK1=3 -DK2=1 -DK3=1
holds O0 -DK1=1 -DK2=3 -DK3=2
holds O0 -DK1=3 -DK2=3 -DK3=3
holds O0 -DK1=1 -DK2=3 -DK3=3
holds O0 -DIDLE_LOG
'
deep='
holds O2 -DB0=2 -DA0=2
holds O2 -DB0=2 -DA0=1 -DCRASHES=1 -DLOSSES=1
holds O2 -DB0=3 -DA0=1
holds O2 -DGENS=2 -DB0=2 -DB1=1 -DA0=1 -DA1=0
holds O2 -DGENS=2 -DB0=1 -DB1=1 -DA0=1 -DA1=1 -DLOSSES=1
'
# One rule off each, with the claim that breaks; docs/internals/ownership.md tells the stories.
mutations='
none_acked_above_end O0 -DNEW_DISK_VOTES -DB0=1 -DA0=1 -DLOSSES=1
one_decision         O0 -DNEW_DISK_VOTES -DB0=2 -DA0=0 -DLOSSES=1
none_acked_above_end O0 -DNEW_DISK_WRITES -DB0=1 -DA0=1 -DLOSSES=1
acked_on_majority    O0 -DANY_RUN_LEADS -DB0=1 -DA0=1 -DCRASHES=1
acked_on_majority    O0 -DREUSES_OFFSET -DB0=1 -DA0=1
acked_on_majority    O0 -DACK_VOLATILE -DB0=1 -DA0=1 -DCRASHES=1
acked_on_majority    O0 -DACK_ALONE -DB0=1 -DA0=1
acked_on_majority    O0 -DAPPENDS_ANYWHERE -DB0=1 -DA0=2
acked_on_majority    O0 -DSEAL_EARLY -DB0=1 -DA0=1
acked_on_majority    O0 -DSEAL_FORGOTTEN -DB0=1 -DA0=1 -DCRASHES=1
kept_on_majority     O0 -DSEAL_VOLATILE -DB0=1 -DA0=1 -DCRASHES=1
one_decision         O0 -DTAKES_LOWEST -DB0=3 -DA0=0
one_decision         O0 -DTAKES_NOTHING -DB0=2 -DA0=0
offsets_grow         O0 -DENDS_FORGOTTEN -DGENS=2 -DB0=1 -DB1=1 -DA0=1 -DA1=0
kept_on_majority     O0 -DCOPIES_NOTHING -DB0=1 -DA0=1
none_acked_above_end O2 -DANSWERS_COPIES -DB0=3 -DA0=1
one_decision         O0 -DACCEPTS_LOWER -DB0=3 -DA0=0
acked_on_majority    O0 -DCUTS_NOTHING -DGENS=2 -DB0=1 -DB1=0 -DA0=1 -DA1=1
one_decision         O0 -DPROMISE_NOT_PERSISTED -DB0=2 -DA0=0 -DCRASHES=1
one_decision         O0 -DACCEPT_NOT_PERSISTED -DB0=2 -DA0=0 -DCRASHES=1
one_decision         O0 -DDISMISSES -DK1=3 -DK2=1 -DK3=2
one_decision         O0 -DREADS -DK1=3 -DK2=1 -DK3=2
both_or_neither      O0 -DFINISHES_HALF -DK1=3 -DK2=1 -DK3=2
one_decision         O0 -DHALF_ACCEPTED -DK1=3 -DK2=1 -DK3=1
no_tail              O0 -DIDLE_LOG -DRETIRES_PINNED
end_marked           O0 -DIDLE_LOG -DSKIPS_CHANGED
'
# What the sizes above do reach, so that they do not hold by doing nothing.
witnesses='
. O0 -DREACHES_DEPOSED -DB0=1 -DA0=1
. O0 -DREACHES_SECOND -DGENS=2 -DB0=1 -DB1=0 -DA0=1 -DA1=1
. O0 -DREACHES_PIECE -DB0=1 -DA0=2
. O0 -DREACHES_TAKEOVER -DB0=2 -DA0=0
. O0 -DREACHES_JOINT -DK1=3 -DK2=1 -DK3=2
. O0 -DREACHES_DISMISSED -DK1=3 -DK2=1 -DK3=2
'

if [ "${1:-}" = deep ]; then
  export hashbits=27
  printf '%s' "$deep" | sed '/^$/d' | xargs -P 1 -I{} bash -c 'set -euo pipefail; verify {}'
else
  printf '%s' "$sizes$mutations$witnesses" | sed '/^$/d' | xargs -P 2 -I{} bash -c 'set -euo pipefail; verify {}'
fi
