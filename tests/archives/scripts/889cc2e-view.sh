#!/usr/bin/env bash
# Writes data/889cc2e-view.tar.gz: the savepoint of a materialized view whose column has another type since 0.1.2.
#
#   889cc2e-view.sh PROGRAM_OF_889cc2e
set -euo pipefail
program=$(realpath "$1") archive=$(realpath "$(dirname "$0")/../data")/889cc2e-view.tar.gz
work=$(mktemp -d)
trap 'kill $(jobs -p) 2>/dev/null; rm -rf "$work"' EXIT
cd "$work"
export KEYSTEAD_ENDPOINT=127.0.0.1:27631

mkdir in
echo 1,0.5,1.25 >in/first.csv
echo 1,0.5,2.25 >later.csv
echo unused >root.token
cat >tables.sql <<'END'
CREATE TABLE sales (id INT, fee DOUBLE, price DECIMAL(10, 2))
  WITH ('connector' = 'filesystem', 'path' = 'in', 'format' = 'csv', 'source.monitor-interval' = '100 ms');
END
cat >view.sql <<'END'
CREATE MATERIALIZED VIEW totals AS
SELECT id, SUM(fee) AS total FROM (SELECT id, fee FROM sales UNION ALL SELECT id, price FROM sales) GROUP BY id
END

"$program" start --name n1 --listen "$KEYSTEAD_ENDPOINT" --data data --partitions 2 >log 2>&1 &
"$program" members --wait 60 --timeout 60 >/dev/null
"$program" sql -e "$(<tables.sql) $(<view.sql)"
until [[ $("$program" scan totals) == *1.75* ]]; do sleep 0.2; done
"$program" pipeline stop view-totals --savepoint "$work/saved"
mv saved/* savepoint
tar --owner 0 --group 0 -czf "$archive" in later.csv root.token tables.sql view.sql savepoint
