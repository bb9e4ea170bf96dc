#!/usr/bin/env bash
# Compares Keystead's Redis protocol with a Redis that syncs every write. Takes about five minutes.
# Usage: benches/redis/run.sh KEYSTEAD
# Needs redis-server, redis-benchmark and go. SCALE=1000 divides all sizes, for a trial. PARTITIONS (default: the
# peer's) is passed to the peers. Data goes to a directory in TMPDIR, which must be on the disk to be measured.
set -euo pipefail
shopt -s inherit_errexit
# shellcheck source=benches/figure.sh
source "$(dirname "$0")/../figure.sh"
here=$(cd "$(dirname "$0")" && pwd)
keystead=$(realpath "$1")
scale=${SCALE:-1}
base=${KEYSTEAD_BASE_PORT:-11500}
ours=$((base + 11)) theirs=$((base + 31))
data=$(mktemp -d)
servers=()

stop() {
  if ((${#servers[@]} > 0)); then kill -KILL "${servers[@]}" && wait "${servers[@]}"; fi 2>/dev/null || true
  servers=()
  rm -rf "$data"/server-*
}
trap 'stop; rm -rf "$data"' EXIT
await() {
  for _ in {1..600}; do "$@" >/dev/null 2>&1 && return; sleep 0.1; done
  echo "timed out: $*" >&2
  return 1
}

# start COUNT: so many peers, and a Redis primary with one replica fewer.
start() {
  local n seeds replica=()
  seeds=$(seq -s, -f '127.0.0.1:%g' $((base + 1)) $((base + $1)))
  for n in $(seq "$1"); do
    "$keystead" start --name "n$n" --listen "127.0.0.1:$((base + n))" --http "127.0.0.1:$((base + 20 + n))" \
      --redis "127.0.0.1:$((base + 10 + n))" --data "$data/server-n$n" --seeds "$seeds" \
      ${PARTITIONS:+--partitions "$PARTITIONS"} >"$data/server-n$n.log" 2>&1 &
    servers+=($!)
    mkdir "$data/server-r$n"
    redis-server --bind 127.0.0.1 --port $((base + 30 + n)) --dir "$data/server-r$n" --save '' --appendonly yes \
      --appendfsync always --repl-diskless-sync-delay 0 "${replica[@]}" >/dev/null &
    servers+=($!)
    replica=(--replicaof 127.0.0.1 "$theirs")
  done
  for n in $(seq "$1"); do await redis-cli -e -p $((base + 10 + n)) dbsize; done
  await sh -c "redis-cli -p $theirs info replication | grep -c state=online | grep -x $(($1 - 1))"
  sleep 2
}

# rate REQUESTS ARGUMENTS... PORT: requests per second.
rate() {
  redis-benchmark -p "${!#}" -n $(($1 / scale)) -c 50 --csv "${@:2:$#-2}" | tail -1 | cut -d'"' -f4
}
# replicated DEPTH PORT: SETs per second, on all three peers or with WAIT 1.
replicated() {
  local targets=(-wait "$theirs")
  if (($2 == ours)); then targets=("$ours" $((ours + 1)) $((ours + 2))); fi
  "$data/client" -ms $((6000 / scale + 200)) -depth "$1" "${targets[@]}"
}
row() { awk -v name="$1" -v a="$2" -v b="$3" 'BEGIN { printf "%-52s %10.0f %10.0f %6.2f\n", name, a, b, a / b }'; }
median() { printf '%s\n' "$@" | sort -n | sed -n 2p; }

# compare NAME COMMAND...: the medians of three alternating runs. The command gets a server's port, and prints a rate.
compare() {
  local a=() b=()
  for _ in 1 2 3; do
    a+=("$("${@:2}" $ours)")
    b+=("$("${@:2}" $theirs)")
    figure "$1: Keystead" "${a[-1]}"
    figure "$1: Redis" "${b[-1]}"
  done
  row "$1" "$(median "${a[@]}")" "$(median "${b[@]}")"
}

go build -o "$data/client" "$here/client.go"
printf '%-52s %10s %10s %6s\n' 'requests per second, 50 connections' Keystead Redis ratio
start 1
for keys in 1 100000; do
  compare "one peer, SET, $keys keys, pipelines of 16" rate 300000 -t set -P 16 -r $keys
  compare "one peer, GET, $keys keys, pipelines of 16" rate 800000 -t get -P 16 -r $keys
  compare "one peer, SET, $keys keys" rate 30000 -t set -r $keys
  compare "one peer, GET, $keys keys" rate 80000 -t get -r $keys
done
for size in 100000 1000000; do
  members=$((size / scale))
  for port in $ours $theirs; do
    awk -v n=$members -v key=z$size 'BEGIN {
      for (i = 0; i < n; i++) printf "%s %d %012d%s", i % 100 ? "" : "ZADD " key, i, i, i % 100 == 99 ? "\r\n" : ""
    }' | redis-cli -p "$port" --pipe --pipe-timeout 0 >/dev/null
  done
  for command in 'ZADD __rand_int__ __rand_int__' 'ZSCORE __rand_int__' 'ZRANK __rand_int__'; do
    read -ra words <<<"$command"
    compare "sorted set of $size, ${words[0]}" rate 30000 -r "$members" "${words[0]}" "z$size" "${words[@]:1}"
  done
done
stop

start 3
for depth in 1 16; do compare "three peers against WAIT 1, SET, pipelines of $depth" replicated $depth; done
