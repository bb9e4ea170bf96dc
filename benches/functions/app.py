"""The functions that on_keystead.py deploys. flink_job.py has the same ones, except for the task."""

from collections.abc import Iterator
from dataclasses import dataclass

import keystead


@dataclass
class Event:
    id: int


@dataclass
class Counted:
    id: int
    n: int


@dataclass
class Sale:
    map: str
    amount: int


@keystead.function
def scaled(n: int) -> int:
    return 3 * n + 1


@keystead.process
def counter(ctx: keystead.ProcessContext, event: Event) -> Iterator[Counted]:
    seen = ctx.value("seen", int)
    n = seen.get(0) + 1
    seen.set(n)
    yield Counted(event.id, n)


@keystead.task
def total(ctx: keystead.TaskContext, sale: Sale) -> dict[str, int]:
    """Reads and writes one entry, like the built-in `rolling-total` with one bucket."""
    totals = ctx.map(sale.map, int)
    totals[ctx.key] = result = totals.get(ctx.key, 0) + sale.amount
    return {"total": result}
