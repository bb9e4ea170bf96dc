#!/usr/bin/env bash
# Archives the directories n1/ to n3/ of a grid whose partitions and pipelines' shards have split. A fourth peer has
# joined and been removed. The peers were stopped one after the other, so their logs end at different entries.
# stopped/ has the same directories after a write-back.
#
#   tests/archives/scripts/three-peers.sh old/keystead tests/archives/data/83121e9-three-peers.tar.gz
source "$(dirname "$0")/lib.sh"

# start_peer NUMBER
peers=()
start_peer() {
  "$program" start --name "n$1" --listen "127.0.0.1:$((port + $1 - 1))" --data "n$1" --partitions 2 \
    --seeds "127.0.0.1:$port,127.0.0.1:$((port + 1)),127.0.0.1:$((port + 2))" \
    --redis "127.0.0.1:$((port + 10 - $1))" >/dev/null &
  peers[$1]=$!
}
start_grid() {
  for number in 1 2 3; do start_peer "$number"; done
  run members --wait 60
}
# rows FIRST LAST
rows() { seq "$1" "$2" | sed "s/.*/(&, 'group ' || CAST(& % 7 AS STRING), &)/" | paste -sd,; }

query probes 'SELECT * FROM accounts'
query probes 'SELECT * FROM sums'
query probes "SELECT id FROM accounts WHERE team = 'group 3'"
query probes 'SELECT name FROM system.members'
query probes 'SELECT COUNT(*) FROM system.partitions'
line probes scan settings
query writes "INSERT INTO accounts VALUES $(rows 61 70) RETURNING id"
query writes 'UPDATE accounts SET balance = balance + 1 WHERE id < 30 RETURNING balance'
line writes put settings colour red
echo 'SORT_RO large-set ALPHA' >redis.commands

start_grid
run create-map settings --replicated
run put settings colour blue
sql "CREATE TABLE accounts (id INT PRIMARY KEY, team TEXT, balance BIGINT); CREATE INDEX ON accounts (team);
  CREATE MATERIALIZED VIEW sums AS SELECT team, SUM(balance) AS balance, MAX(id) AS newest FROM accounts GROUP BY team;
  INSERT INTO accounts VALUES $(rows 1 40)"
echo "SADD large-set $(echo member{1..300})" | redis >/dev/null
start_peer 4
until [[ $(print members) == *n4* ]]; do sleep 1; done
run repartition 4
run drain n4
run remove n4
kill "${peers[4]}" 2>/dev/null || true
wait "${peers[4]}" || true
rm -r n4
sql "INSERT INTO accounts VALUES $(rows 41 59); DELETE FROM accounts WHERE id = 3"
kill "${peers[3]}"
wait "${peers[3]}"
sql "INSERT INTO accounts VALUES $(rows 60 60); FLUSH"
record probes before
redis <redis.commands >redis.replies
kill "${peers[2]}"
wait "${peers[2]}"
peer=${peers[1]}
crash

mkdir stopped
cp -a n1 n2 n3 stopped
cd stopped
start_grid
write_back n1 n2 n3
for number in 1 2 3; do
  kill "${peers[$number]}"
  wait "${peers[$number]}"
done

# A test gives the peers other addresses too.
enter_copy
port=$((port + 3))
export KEYSTEAD_ENDPOINT=127.0.0.1:$port
start_grid
expect probes before
redis <redis.commands | cmp - redis.replies
print_each writes "$work/archive/answers"
record probes "$work/archive/after"
pack
for number in 1 2 3; do peer=${peers[$number]} && crash; done

# The program must pass what the tests require of later ones.
enter_copy
rm -r n1 n2 n3
mv stopped/* .
start_grid
expect probes before
print_each writes "$work/answers"
expect probes after
