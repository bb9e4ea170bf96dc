"""A fraud rule as a process function with a timer. From the repository's root:

pip install './clients/python[functions]'
keystead start --worker-python python3 &
keystead deploy examples/python/fraud.py
python3 examples/python/fraud.py
"""

from collections.abc import Iterator
from dataclasses import dataclass
from datetime import timedelta
from decimal import Decimal
from typing import Annotated

import keystead

Money = Annotated[Decimal, keystead.SqlType("DECIMAL(10, 2)")]


@dataclass
class Charge:
    amount: Money


@dataclass
class Alert:
    probe: Money
    amount: Money


@keystead.process
def card_testing(ctx: keystead.ProcessContext, charge: Charge, threshold: Decimal) -> Iterator[Alert]:
    """Reports a large charge within a minute of a tiny one, with which a thief tries out a card."""
    assert ctx.time is not None
    probe = ctx.value("probe", Decimal)
    if charge.amount < 1:
        probe.set(charge.amount)
        ctx.event_timers.set(ctx.time + timedelta(minutes=1), "forget")
    elif charge.amount >= threshold and (tiny := probe.get()) is not None:
        ctx.clear()
        yield Alert(tiny, charge.amount)


@card_testing.on_timer
def forget(ctx: keystead.ProcessContext, timer: keystead.Timer) -> None:
    ctx.clear()


# With ORDER BY, charges wait for the watermark and arrive in the order of their times.
SCHEMA = """
CREATE TABLE charges (card TEXT NOT NULL, amount NUMERIC(10, 2) NOT NULL, ts TIMESTAMP(3) NOT NULL,
                      WATERMARK FOR ts AS ts - INTERVAL '5' SECOND);
CREATE MATERIALIZED VIEW alerts AS
  SELECT * FROM card_testing(TABLE charges PARTITION BY card ORDER BY ts, 500, on_time => DESCRIPTOR(ts))"""


def main() -> None:
    with keystead.connect() as grid:
        grid.sql(SCHEMA)
        grid.sql("""INSERT INTO charges VALUES
            ('anna', 0.50, '2025-01-01 10:00:00'), ('ben', 0.20, '2025-01-01 10:00:10'),
            ('anna', 900, '2025-01-01 10:00:30'), ('ben', 700, '2025-01-01 10:02:00')""")
        with grid.table("alerts").subscribe() as alerts:
            print(next(change.row for change in alerts if change.row))


if __name__ == "__main__":
    main()
