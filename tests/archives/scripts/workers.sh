#!/usr/bin/env bash
# Archives a deployed app in two versions, and jobs that hold the state of its functions.
#
#   PYTHON=venv/bin/python tests/archives/scripts/workers.sh old/keystead tests/archives/data/83121e9-workers.tar.gz
#
# PYTHON has the release's package `keystead[functions]`. lib.sh lists the archive's contents.
source "$(dirname "$0")/lib.sh"
export KEYSTEAD_WORKER_PYTHON=$PYTHON PYTHONDONTWRITEBYTECODE=1
mkdir in

cat >"$work/shop.py" <<'END'
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import timedelta

import keystead


@keystead.task
def visit(ctx: keystead.TaskContext) -> int:
    visits = ctx.map("visits")
    visits[ctx.key] = (visits.get(ctx.key) or 0) + 1
    return visits[ctx.key]


@keystead.function
def shout(text: str) -> str:
    return text.upper() + "?"


@keystead.function
def letters(text: str) -> Iterator[str]:
    yield from text


@keystead.aggregate
@dataclass
class Squares:
    total: int = 0

    def add(self, value: int) -> None:
        self.total += value * value

    def retract(self, value: int) -> None:
        self.total -= value * value

    def merge(self, other: "Squares") -> None:
        self.total += other.total

    def result(self) -> int:
        return self.total


@dataclass
class Order:
    item: str


@dataclass
class Basket:
    items: str
    number: int


@keystead.process
def baskets(ctx: keystead.ProcessContext, order: Order, gap: int) -> Iterator[Basket]:
    ctx.list("items", str).append(order.item)
    ctx.event_timers.set(ctx.time + timedelta(minutes=gap), "idle")
    yield from ()


@baskets.on_timer
def close(ctx: keystead.ProcessContext, timer: keystead.Timer) -> Iterator[Basket]:
    items, closed = ctx.list("items", str), ctx.value("closed", int)
    closed.set((closed.get() or 0) + 1)
    yield Basket(" ".join(items.get()), closed.get())
    items.clear()
END
cat >in/first.csv <<'END'
1,ann,mug,2026-01-05 09:05:00
2,ann,tea,2026-01-05 09:20:00
3,bob,tea,2026-01-05 10:30:00
4,ann,pot,2026-01-05 10:40:00
5,eve,jam,2026-01-05 10:55:00
END
cat >later.csv <<'END'
6,ann,mug,2026-01-05 10:58:00
7,kim,tea,2026-01-05 15:00:00
END
cat >tables.sql <<'END'
CREATE TABLE orders (id BIGINT, customer STRING, item STRING, placed TIMESTAMP(3), WATERMARK FOR placed AS placed - INTERVAL '10' MINUTE)
  WITH ('connector' = 'filesystem', 'path' = 'in', 'format' = 'csv', 'source.monitor-interval' = '1 s');
CREATE FUNCTION loud AS 'shop.shout' LANGUAGE PYTHON;
END
job shouted item 'item STRING, buyers BIGINT' \
  'SELECT loud(item), COUNT(*) FROM (SELECT customer, LAST_VALUE(item) AS item FROM orders GROUP BY customer) GROUP BY 1'
job spelt letter 'letter STRING, total BIGINT' \
  'SELECT letter, squares(id) FROM orders, LATERAL TABLE(letters(item)) AS l (letter) GROUP BY letter'
job closed 'customer, number' 'customer STRING, items STRING, number BIGINT' \
  'SELECT customer, items, number
   FROM baskets(TABLE orders PARTITION BY customer ORDER BY placed, 30, on_time => DESCRIPTOR(placed))'
for name in "${sql_jobs[@]}" visits; do line probes scan "$name"; done
query probes 'SHOW USER FUNCTIONS'
query writes "SELECT loud('new')"
line writes task visit --key ann
line writes app rollback shop
query writes "SELECT loud('former')"
line writes app rollback shop --to 2

start data --partitions 2
run create-map visits --values i64
run deploy "$work/shop.py"
sed -i 's/"?"/"!"/' "$work/shop.py"
run deploy "$work/shop.py"
run task visit --key ann
run sql -f tables.sql
for file in jobs/*.sql; do run sql -f "$file"; done
record probes before
rm in/first.csv
run backup backup
crash

enter_copy
start data
expect probes before
print_each writes "$work/archive/answers"
add_later_input
record probes "$work/archive/after"
crash
pack

# The program must pass what the tests require of later ones.
enter_copy
start new --partitions 3
run restore backup
expect probes before
print_each writes "$work/answers"
diff -r "$work/answers" answers
add_later_input
expect probes after
