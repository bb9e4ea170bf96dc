#!/usr/bin/env bash
# Measures new grids with default settings, three times each: a pipeline's latency, map reads beside a pipeline, the cost
# of idle views, and a rolling total beside a filter. Linux only. SCALE=100 divides all sizes, for a trial.
# Usage: benches/streams/run.sh BINARY [PEERS [latency|reads|idle|over]...]
set -euo pipefail
shopt -s inherit_errexit
# shellcheck source=benches/figure.sh
source "$(dirname "$0")/../figure.sh"
keystead=$(realpath "${1:?the path of the keystead binary}") count=${2:-1} loads=("${@:3}")
((${#loads[@]} > 0)) || loads=(latency reads idle over)
work=$(mktemp -d) started=() port=${PORT:-17950} scale=${SCALE:-1}
trap 'stop; rm -rf "$work"' EXIT
KEYSTEAD_ENDPOINT=$(seq -s, -f '127.0.0.1:%.0f' "$port" $((port + count - 1)))
export KEYSTEAD_ENDPOINT

start() {
  for address in ${KEYSTEAD_ENDPOINT//,/ }; do
    "$keystead" start --listen "$address" --http 127.0.0.1:0 --seeds "$KEYSTEAD_ENDPOINT" \
      --data "$work/grid/$address" >"$work/$address.log" 2>&1 &
    started+=($!)
  done
  # Otherwise the peers' syncs would wait for other programs' pages.
  sync
  for _ in {1..300}; do
    if [[ $(cat "$work"/*.log | grep -c 'is ready') == "$count" ]]; then return; fi
    sleep 0.2
  done
  cat "$work"/*.log >&2 && false
}

stop() {
  { kill -9 "${started[@]}" && wait; } 2>/dev/null || true
  started=()
  rm -rf "$work/grid" "$work"/*.log
}

# The peers' CPU time, in hundredths of a second.
ticks() { for pid in "${started[@]:0:count}"; do cat "/proc/$pid/stat"; done | awk '{ sum += $14 + $15 } END { print sum }'; }

# measured LABEL COMMAND...: the command may print further figures, as lines of a name and a value.
measured() {
  local began=$EPOCHREALTIME before output name value
  before=$(ticks)
  output=$("${@:2}")
  output+=$(awk -v began="$began" -v now="$EPOCHREALTIME" -v used=$(($(ticks) - before)) -v peers="$count" \
    'BEGIN { printf "\nseconds %.3f\ncpu_percent_per_peer %.2f", now - began, used / peers / (now - began) }')
  echo "$1: $(xargs <<<"$output")"
  while read -r name value; do
    if [[ -n $name ]]; then figure "$1, $name" "$value"; fi
  done <<<"$output"
}

bench() { "$keystead" bench --keys $((100000 / scale)) "$@" | grep -E '^(ops_per_second|p50_us|p99_us) '; }
sql() { "$keystead" sql -f /dev/stdin >"$work/sql.out" 2>&1 || { cat "$work/sql.out" >&2 && false; }; }

latency() {
  for _ in 1 2 3; do measured latency bench --load pipeline --rate 100000 --ops $((1000000 / scale)); done
}

reads() {
  local gets=(bench --reads 100 --rate 1000 --ops $((5000 / scale)))
  for _ in 1 2 3; do measured 'reads alone' "${gets[@]}"; done
  "$keystead" bench --load pipeline --keys 100000 --ops 1000000000 >/dev/null 2>&1 &
  started+=($!)
  sleep 2
  for _ in 1 2 3; do measured 'reads beside a pipeline' "${gets[@]}"; done
  kill -0 "${started[-1]}" || { echo 'error: the pipeline has ended before the reads' >&2 && false; }
}

idle() {
  {
    echo 'CREATE TABLE payments (id BIGINT PRIMARY KEY, card BIGINT, cents BIGINT);'
    for view in $(seq $((200 / scale))); do
      echo "CREATE MATERIALIZED VIEW v$view AS SELECT card, SUM(cents + $view) AS cents FROM payments GROUP BY card;"
    done
    echo 'INSERT INTO payments VALUES (1, 1, 1);'
  } | sql
  local seconds=$((5 / scale + 1))
  sleep "$seconds"
  for _ in 1 2 3; do measured 'idle views' sleep "$seconds"; done
}

# Two million payments with 100,000 cards, one every 1.296 s for 30 days.
over() {
  awk -v rows=$((2000000 / scale)) 'BEGIN { srand(1); for (row = 0; row < rows; row++) { at = int(row * 1.296)
    printf "%d,%d,2024-01-%02d %02d:%02d:%02d\n", rand() * 100000, rand() * 10000,
      1 + at / 86400, at / 3600 % 24, at / 60 % 60, at % 60 } }' >"$work/payments.csv"
  sync
  sql <<<"CREATE TABLE payments (card BIGINT, cents BIGINT, paid TIMESTAMP(3), WATERMARK FOR paid AS paid - INTERVAL '1' SECOND)
      WITH ('connector' = 'filesystem', 'path' = '$work/payments.csv', 'format' = 'csv');
    CREATE TABLE sink (card BIGINT, paid TIMESTAMP(3), cents BIGINT) WITH ('connector' = 'blackhole');"
  local insert="SET 'table.dml-sync' = 'true'; INSERT INTO sink SELECT card, paid,"
  for _ in 1 2 3; do
    measured filter sql <<<"$insert cents FROM payments WHERE cents > 5000;"
    measured 'rolling total' sql <<<"$insert SUM(cents) OVER (PARTITION BY card ORDER BY paid
      RANGE BETWEEN INTERVAL '7' DAY PRECEDING AND CURRENT ROW) FROM payments;"
  done
}

for load in "${loads[@]}"; do
  [[ $load =~ ^(latency|reads|idle|over)$ ]] || { echo "error: '$load' is not latency, reads, idle or over" >&2 && exit 2; }
  start
  "$load"
  stop
done
