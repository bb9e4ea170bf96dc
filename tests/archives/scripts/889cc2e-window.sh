#!/usr/bin/env bash
# Writes data/889cc2e-window.tar.gz: the savepoint of a job whose named window 0.1.1 ignored.
#
#   889cc2e-window.sh PROGRAM_OF_889cc2e
set -euo pipefail
program=$(realpath "$1") archive=$(realpath "$(dirname "$0")/../data")/889cc2e-window.tar.gz
work=$(mktemp -d)
trap 'kill $(jobs -p) 2>/dev/null; rm -rf "$work"' EXIT
cd "$work"
export KEYSTEAD_ENDPOINT=127.0.0.1:27631

mkdir in
printf 'a,1\nb,10\n' >in/first.csv
printf 'a,100\n' >later.csv
echo unused >root.token
cat >tables.sql <<'END'
CREATE TABLE t (k STRING, v BIGINT, pt AS PROCTIME())
  WITH ('connector' = 'filesystem', 'path' = 'in', 'format' = 'csv', 'source.monitor-interval' = '100 ms');
CREATE TABLE sums (v BIGINT PRIMARY KEY NOT ENFORCED, total BIGINT) WITH ('connector' = 'keystead');
END
echo 'INSERT INTO sums SELECT v, SUM(v) OVER (w ORDER BY pt) FROM t WINDOW w AS (PARTITION BY k)' >job.sql

"$program" start --name n1 --listen "$KEYSTEAD_ENDPOINT" --data data --partitions 2 >log 2>&1 &
"$program" members --wait 60 --timeout 60 >/dev/null
"$program" sql -e "$(<tables.sql) SET 'pipeline.name' = 'sums'; $(<job.sql)"
until [[ $("$program" scan sums | wc -l) == 2 ]]; do sleep 0.2; done
"$program" pipeline stop sums --savepoint "$work/saved"
mv saved/* savepoint
tar --owner 0 --group 0 -czf "$archive" in later.csv root.token tables.sql job.sql savepoint
