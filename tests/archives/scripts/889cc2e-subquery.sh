#!/usr/bin/env bash
# Writes data/889cc2e-subquery.tar.gz: the savepoint of a job whose statement is planned differently since 0.1.2.
#
#   889cc2e-subquery.sh PROGRAM_OF_889cc2e
set -euo pipefail
program=$(realpath "$1") archive=$(realpath "$(dirname "$0")/../data")/889cc2e-subquery.tar.gz
work=$(mktemp -d)
trap 'kill $(jobs -p) 2>/dev/null; rm -rf "$work"' EXIT
cd "$work"
export KEYSTEAD_ENDPOINT=127.0.0.1:27631

mkdir in
printf '1,2\n2,9\n3,4\n5,7\n' >in/first.csv
printf '4,1\n6,5\n8,20\n' >later.csv
echo unused >root.token
cat >tables.sql <<'END'
CREATE TABLE nodes (id BIGINT, parent BIGINT)
  WITH ('connector' = 'filesystem', 'path' = 'in', 'format' = 'csv', 'source.monitor-interval' = '100 ms');
CREATE TABLE orphans (id BIGINT PRIMARY KEY NOT ENFORCED, parent BIGINT) WITH ('connector' = 'keystead');
END
echo 'INSERT INTO orphans SELECT * FROM nodes WHERE parent > 0 AND parent NOT IN (SELECT id FROM nodes)' >job.sql

"$program" start --name n1 --listen "$KEYSTEAD_ENDPOINT" --data data --partitions 2 >log 2>&1 &
"$program" members --wait 60 --timeout 60 >/dev/null
"$program" sql -e "$(<tables.sql) SET 'pipeline.name' = 'orphans'; $(<job.sql)"
until [[ $("$program" scan orphans | wc -l) == 3 ]]; do sleep 0.2; done
"$program" pipeline stop orphans --savepoint "$work/saved"
mv saved/* savepoint
tar --owner 0 --group 0 -czf "$archive" in later.csv root.token tables.sql job.sql savepoint
