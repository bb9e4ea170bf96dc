#!/usr/bin/env bash
# Archives the stored replies of client sessions, with the requests that get them again.
#
#   PYTHON=venv/bin/python tests/archives/scripts/replies.sh old/keystead tests/archives/data/83121e9-replies.tar.gz
#
# PYTHON has the release's package `keystead`. The archive holds data/ after a crash, stopped/ after a write-back, and in
# calls/ each gRPC request and its reply. The directories also have the replies to Redis commands and SQL writes,
# which only the peer that sent those could ask for again.
#
# A partition forgets a session after ten minutes, but its time never moves back. The peer therefore runs in the year
# 2100, through libfaketime.
calls=$(realpath "$(dirname "$0")/replies.py")
source "$(dirname "$0")/lib.sh"
start_in_2100() {
  LD_PRELOAD=$(echo /usr/lib/*/faketime/libfaketimeMT.so.1) FAKETIME="@2100-01-01 $1" FAKETIME_DONT_FAKE_MONOTONIC=1 \
    start "${@:2}"
}

for name in text counters weeks; do line probes scan "$name"; done
query probes 'SELECT * FROM stock'
query probes 'SELECT * FROM events'
echo 'MGET a b c' >redis.commands

start_in_2100 00:00:00 data --partitions 2
run create-map text
run create-map cleared
run put cleared key value
run create-map counters --values i64
run create-map weeks --values msgpack
sql "CREATE TABLE stock (item TEXT PRIMARY KEY, pieces INT); CREATE TABLE events (item TEXT, pieces INT);
  INSERT INTO stock VALUES ('pot', 1), ('jam', 2), ('cup', 3); INSERT INTO events VALUES ('pot', 1);
  BEGIN; UPDATE stock SET pieces = pieces + 1; COMMIT"
printf '%s\n' 'INCR a' 'MSET a 1 b 2 c 3' MULTI 'INCR a' 'INCR b' 'INCR c' EXEC | redis >/dev/null
"$PYTHON" "$calls" write "$KEYSTEAD_ENDPOINT"
print_each probes before
redis <redis.commands >redis.replies
crash
cp -a data stopped
start_in_2100 00:02:00 stopped
expect probes before
write_back stopped
stop
pack

# The program must pass what the tests require of later ones.
for directory in data stopped; do
  enter_copy
  start "$directory"
  sleep 3
  "$PYTHON" "$calls" repeat "$KEYSTEAD_ENDPOINT"
  expect probes before
  redis <redis.commands | cmp - redis.replies
  crash
done
