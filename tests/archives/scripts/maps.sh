#!/usr/bin/env bash
# Writes a data directory with a given program, and archives it with what that program printed about it.
#
#   tests/archives/scripts/maps.sh PROGRAM ARCHIVE [OPTION OF start]...
#   tests/archives/scripts/maps.sh old/keystead tests/archives/data/f7716fa-fjall.tar.gz --backend fjall --memory-limit 16MiB
#
# With LONG_KEYS=N it also writes N keys of 4 KB, which move their partition to disk under a memory limit.
set -euo pipefail
program=$1 archive=$2 options=("${@:3}")
work=$(mktemp -d)
export KEYSTEAD_ENDPOINT=127.0.0.1:${PORT:-22000}
trap 'kill -9 $(jobs -p) 2>/dev/null || true; wait 2>/dev/null; rm -rf "$work"' EXIT

start() {
  RUST_LOG=warn "$program" start --name n1 --listen "$KEYSTEAD_ENDPOINT" --data "$work/data" --partitions 16 \
    "${options[@]}" >/dev/null &
  peer=$!
  "$program" members --timeout 60 >/dev/null
}
run() { "$program" "$@" --timeout 60 >/dev/null; }

# Keys tagged {a} share a partition, which reaches a checkpoint. The other partitions may have only their log.
write_round() {
  for key in "{a}$1" "$1-"{1..8}; do
    run put text "$key" "naïve $key"
    run put documents "$key" "{\"key\":\"$key\",\"list\":[1,null,2.5]}"
    run put packed "$key" "{\"key\":\"$key\"}"
    run put settings "$key" on
    run put sessions "$key" open
    run incr counters "$key" 7
  done
  run incr counters '{a}total'
  run delete text "$1-3"
  run transact text --put "{a}$1-x=1" --put "{a}$1-y=2"
}

start
run create-map documents --values json --schema 3
run create-map packed --values msgpack
run create-map settings --replicated
run create-map sessions --ttl 876000h --max-entries 100000 --eviction lru
run create-map numbered --keys i64
run put numbered 42 answer
run put dropped key value
run drop dropped
write_round first
# More than the 16 MiB of log after which a partition is checkpointed. The archive compresses it away.
padding=$(head -c 100000 /dev/zero | tr '\0' x)
for number in {1..200}; do run put large "{a}$((number % 30))" "$number$padding"; done
long_key() { echo "{a}$1${padding:0:4000}"; }
for ((number = 0; number < ${LONG_KEYS:-0}; number += 20)); do
  puts=()
  for offset in {0..19}; do puts+=(--put "$(long_key $((number + offset)))=$offset"); done
  run transact long "${puts[@]}"
done
sleep 3
kill "$peer"
wait "$peer"

start
write_round second
run delete text '{a}first'
if [[ -n ${LONG_KEYS-} ]]; then
  # A second run of the partition on disk hides rows of the first.
  run transact long --put "$(long_key 1)=new" --delete "$(long_key 2)"
  run delete counters '{a}first'
  kill "$peer"
  wait "$peer"
  start
  run transact long --put "$(long_key 3)=newer" --delete "$(long_key 4)"
fi
run put text '{a}expired' gone --ttl 1s
run put text '{a}lasting' stays --ttl 876000h
sleep 3

mkdir "$work/scans"
"$program" maps --json >"$work/maps.json"
for map in text documents packed settings sessions counters numbered large ${LONG_KEYS:+long}; do
  "$program" scan "$map" --json >"$work/scans/$map"
done
printf '%s\n' "${options[*]}" >"$work/options"
# The directory is left as a crash leaves it.
kill -9 "$peer"
wait "$peer" 2>/dev/null || true
tar -C "$work" --owner=0 --group=0 --sort=name -cf - . | gzip -9n >"$archive"
