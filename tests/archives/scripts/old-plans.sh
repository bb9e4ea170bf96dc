#!/usr/bin/env bash
# Archives a grid of 0.1.2 that runs three wrong plans of 0.1.1, from the savepoints in data/889cc2e-*.tar.gz.
#
#   tests/archives/scripts/old-plans.sh old/keystead tests/archives/data/83121e9-old-plans.tar.gz
#
# The jobs `sums` and `view-totals` have their arguments as 0.1.1 wrote them, as in a data directory of that release.
# `orphans` was started with its statement, and kept its plan with a warning. The archive holds data/ after a crash,
# backup/, the statement of `sums` in job.sql, and its later input.
released=$(realpath "$(dirname "$0")/../data")
source "$(dirname "$0")/lib.sh"
mkdir in
for name in window subquery view; do
  mkdir "$work/$name"
  tar -xzf "$released/889cc2e-$name.tar.gz" -C "$work/$name"
done
cp "$work"/window/{job.sql,later.csv} .
restore() { sql "SET 'execution.state-recovery.path' = '$work/$1/savepoint'; $2"; }

start data --partitions 2
for name in window subquery view; do run sql -f "$work/$name/tables.sql"; done
run pipeline run --from-savepoint "$work/window/savepoint" --detach
restore subquery "SET 'pipeline.name' = 'orphans'; $(<"$work/subquery/job.sql")"
restore view "$(<"$work/view/view.sql")"
run pipeline cancel view-totals
run pipeline run --from-savepoint "$work/view/savepoint" --detach
run backup backup
crash
pack
