#!/usr/bin/env bash
# Archives data directories of a peer that crashed at a failpoint. The program needs the feature `failpoints`.
#
#   tests/archives/scripts/crashes.sh old/keystead tests/archives/data/83121e9-crashes.tar.gz
#
# Each folder in cases/ has data/, and in before/ and after/ what the probes printed once the program had recovered:
#   unapplied    a write is in the log, and was neither applied nor answered
#   prepared     a transaction holds locks in other partitions, and has no decision
#   decided      a transaction's decision is in the log of its home, and has not reached the other partitions
#   staged       the same for a SQL transaction whose rows were stored in parts
#   sealed       a partition has been sealed for a split that is not committed
source "$(dirname "$0")/lib.sh"
mkdir cases

line probes scan counters
query probes 'SELECT COUNT(*), SUM(CHAR_LENGTH(body)) FROM documents'
transfer=(commit incr counters a -3 incr counters b 1 incr counters c 1 incr counters d 1)
line writes "${transfer[@]}"
query writes "UPDATE documents SET body = 'short' RETURNING id"

start "$work/base" --partitions 4
run create-map counters --values i64
run "${transfer[@]}"
sql "CREATE TABLE documents (id INT PRIMARY KEY, body TEXT); INSERT INTO documents VALUES (0, 'first')"
print_each probes "$work/unchanged"
stop

# crash_at FAILPOINT ARGUMENT...: leaves in $work/crashed the directory of a peer that crashed during this command.
crash_at() {
  rm -rf "$work/crashed"
  cp -a "$work/base" "$work/crashed"
  FAILPOINTS=$1 "$program" start --name n1 --listen "$KEYSTEAD_ENDPOINT" --data "$work/crashed" >/dev/null 2>&1 &
  peer=$!
  (run members --wait 60 && run "${@:2}") 2>/dev/null &
  local client=$!
  wait "$peer" 2>/dev/null || true
  kill $(pgrep -P "$client") "$client" 2>/dev/null || true
}
# Starts the program on a copy of the crashed directory, and stores what the probes print.
recover() {
  rm -rf "$work/recovered"
  cp -a "$work/crashed" "$work/recovered"
  start "$work/recovered" --http "127.0.0.1:$((port + 8))"
  print_each probes "$work/before"
}
has_changed() { ! diff -r "$work/unchanged" "$work/before" >/dev/null; }
has_abandoned_locks() {
  curl -s "127.0.0.1:$((port + 8))/metrics" | grep '^keystead_transaction_locks_abandoned_total.* [1-9]' >/dev/null
}
keep() {
  mkdir "cases/$1"
  cp -a "$work/crashed" "cases/$1/data"
  cp -a "$work/before" "cases/$1/before"
  print_each writes "$work/answers"
  print_each probes "cases/$1/after"
}

# first_crash NAME TEST ARGUMENT...: keeps the earliest crash before an entry is applied after which the test holds.
first_crash() {
  local skipped
  for ((skipped = 0; skipped < 100; skipped++)); do
    crash_at "apply-before=$skipped*off->return(crash)" "${@:3}"
    recover
    if "$2"; then
      keep "$1"
      crash
      return
    fi
    crash
  done
  return 1
}
first_crash unapplied has_changed incr counters a 100
first_crash prepared has_abandoned_locks "${transfer[@]}"
first_crash decided has_changed "${transfer[@]}"
first_crash staged has_changed sql -e "BEGIN; INSERT INTO documents VALUES $(seq 12 | sed "s/.*/(&, REPEAT('x', 50000))/" | paste -sd,); COMMIT"

crash_at 'repartition-after-seal=return(crash)' repartition 8
recover
keep sealed
crash
pack
