#!/usr/bin/env bash
# Backs up a grid under load, destroys it, restores it with other partitions, and compares the content and the speed
# with a plain copy of the same files. Usage: benches/backup/run.sh BINARY [MIB]
set -euo pipefail
# shellcheck source=benches/figure.sh
source "$(dirname "$0")/../figure.sh"
keystead=$(realpath "${1:?the path of the keystead binary}") mib=${2:-1024}
work=$(mktemp -d) peer='' load=''
trap 'kill $peer $load 2>/dev/null || true; wait; rm -rf "$work"' EXIT
export KEYSTEAD_ENDPOINT=127.0.0.1:${PORT:-17900}

# start NAME [OPTION...]
start() {
  "$keystead" start --listen "$KEYSTEAD_ENDPOINT" --data "$work/$1" "${@:2}" >"$work/$1.log" 2>&1 &
  peer=$!
  for _ in {1..100}; do "$keystead" maps >/dev/null 2>&1 && return; sleep 0.2; done
  cat "$work/$1.log" >&2 && false
}
# timed LABEL COMMAND...
timed() {
  local began=$EPOCHREALTIME seconds
  "${@:2}" >&2
  seconds=$(awk -v began="$began" -v now="$EPOCHREALTIME" 'BEGIN { print now - began }')
  figure "$1" "$seconds"
  awk -v label="$1" -v seconds="$seconds" -v mib="$mib" \
    'BEGIN { printf "| %s | %.1f s | %.0f MiB/s |\n", label, seconds, mib / seconds }'
}
copy() { cp -R --reflink=never "$work/backup" "$work/copy" && sync -f "$work/copy"; }
digest() { "$keystead" export data --format csv | cksum; }
memory() { awk '/VmRSS/ { printf "%d", $2 / 1024 }' "/proc/$peer/status"; }

start old
{ echo key,value; head -c $((mib * 786432)) /dev/urandom | base64 -w 4096 | awk '{ print NR ",v" $0 }'; } >"$work/data.csv"
"$keystead" import data "$work/data.csv" >&2
rm "$work/data.csv"
before=$(digest)
"$keystead" bench --ops 100000000 --concurrency 8 >/dev/null 2>&1 &
load=$!
sync
printf '| | time | rate |\n|---|---|---|\n'
mib_before=$(memory)
timed 'backup under load' "$keystead" backup "$work/backup"
mib_after=$(memory)
figure 'memory before' "$mib_before"
figure 'memory after' "$mib_after"
timed 'plain copy under load' copy
kill -9 "$peer" "$load"
wait 2>/dev/null
rm -rf "$work/old" "$work/copy"

start new --partitions 7
timed restore "$keystead" restore "$work/backup"
echo "The peer's memory: $mib_before MiB before the backup, $mib_after MiB after it."
[[ $(digest) == "$before" ]] || { echo 'The restored map differs.' >&2 && exit 1; }
echo 'The restored map is equal.'
