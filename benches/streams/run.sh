#!/usr/bin/env bash
# Measures new grids with default settings, three times each: a pipeline's latency, map reads beside a pipeline, the cost
# of idle views, and a rolling total beside a filter. Linux only.
# Usage: benches/streams/run.sh BINARY [PEERS [latency|reads|idle|over]...]
set -euo pipefail
keystead=$(realpath "${1:?the path of the keystead binary}") count=${2:-1} loads=("${@:3}")
((${#loads[@]} > 0)) || loads=(latency reads idle over)
work=$(mktemp -d) started=() port=${PORT:-17950}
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

# measured LABEL COMMAND...
measured() {
  local began=$EPOCHREALTIME before output
  before=$(ticks)
  output=$("${@:2}")
  awk -v label="$1" -v began="$began" -v now="$EPOCHREALTIME" -v used=$(($(ticks) - before)) -v peers="$count" \
    'BEGIN { printf "%s: %.2f s, %.1f %% of a core per peer", label, now - began, used / peers / (now - began) }'
  printf ' %s\n' "$output"
}

bench() { "$keystead" bench --keys 100000 --json "$@" | grep -oE '"(ops_per_second|p50_us|p99_us)": ?[0-9]+' | xargs; }
sql() { "$keystead" sql -f /dev/stdin >"$work/sql.out" 2>&1 || { cat "$work/sql.out" >&2 && false; }; }

latency() {
  for _ in 1 2 3; do measured latency bench --load pipeline --rate 100000 --ops 1000000; done
}

reads() {
  local gets=(bench --reads 100 --rate 1000 --ops 5000)
  measured 'reads alone' "${gets[@]}"
  "$keystead" bench --load pipeline --keys 100000 --ops 1000000000 >/dev/null 2>&1 &
  started+=($!)
  sleep 2
  for _ in 1 2 3; do measured 'reads beside a pipeline' "${gets[@]}"; done
}

idle() {
  {
    echo 'CREATE TABLE payments (id BIGINT PRIMARY KEY, card BIGINT, cents BIGINT);'
    for view in {1..200}; do
      echo "CREATE MATERIALIZED VIEW v$view AS SELECT card, SUM(cents + $view) AS cents FROM payments GROUP BY card;"
    done
    echo 'INSERT INTO payments VALUES (1, 1, 1);'
  } | sql
  sleep 6
  for _ in 1 2 3; do measured '200 idle views' sleep 6; done
}

# Two million payments with 100,000 cards, one every 1.296 s for 30 days.
over() {
  awk 'BEGIN { srand(1); for (row = 0; row < 2000000; row++) { at = int(row * 1.296)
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
