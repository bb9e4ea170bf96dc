"""The release's own Python package as a client: a counter, a watch of it, and events that are pushed to a pipeline."""

import importlib
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from load import Check, Load
from peers import PATIENCE, Grid, Release, eventually

KEYS = tuple(f"till-{number}" for number in range(6))


def package_folder(release: Release) -> Path:
    """Where .ci/upgrade has installed the package."""
    return release.source / "installed"


class PythonLoad(Load):
    def __init__(self, grid: Grid) -> None:
        super().__init__(grid, "the old Python client")
        # The interpreter itself has today's package, for the peers' workers.
        sys.path.insert(0, str(package_folder(grid.release)))
        self.package: Any = importlib.import_module("keystead")
        assert package_folder(grid.release) in Path(str(self.package.__file__)).parents
        self.client = self.connect(grid)
        self.counters = self.client.create_map("python", self.package.TEXT, self.package.INT)
        self.watch = self.counters.watch()
        self.tally = self.client.launch("tally", name="tills")
        self.pusher = self.tally.pusher("events", producer="shop")
        self.changes = self.tally.subscribe("changes")

    def connect(self, grid: Grid) -> Any:
        return self.package.connect(grid.endpoints, timeout=PATIENCE, token=grid.token)

    def round(self) -> bool:
        number = self.rounds + 1
        assert self.counters.increment("rounds") == number
        change = next(self.watch)
        assert change.value == number, f"the watch gives {change} after {number} increments"
        self.push(self.pusher)
        totals = [next(self.changes).value["total"] for _ in KEYS]
        assert totals == [number] * len(KEYS), f"the subscription gives {totals} after {number} events"
        self.changes.acknowledge()
        return True

    def push(self, pusher: Any) -> None:
        for key in KEYS:
            pusher.send({"key": key, "amount": 1})
        pusher.flush()

    def check_totals(self, tally: Any, expected: int) -> None:
        totals = dict(tally.state("totals").scan())
        assert totals == dict.fromkeys(KEYS, expected), f"the totals are {totals} after {expected} events"

    def verify(self) -> str:
        self.check_totals(self.tally, self.rounds)
        self.client.close()
        return f"{self.rounds} increments and {len(KEYS) * self.rounds} events, each counted once and seen once"

    def bracket(self) -> Callable[[], Check]:
        least = self.rounds

        def check(most: int, restored: Grid) -> None:
            with self.connect(restored) as client:
                tally = client.pipeline("tills")
                pusher = tally.pusher("events", producer="shop")
                committed = pusher.committed()
                assert len(KEYS) * least <= committed <= len(KEYS) * most, f"{committed} events are restored"
                for number in range(committed, len(KEYS) * (most + 1)):
                    pusher.send({"key": KEYS[number % len(KEYS)], "amount": 1})
                pusher.flush()
                eventually(partial(self.check_totals, tally, most + 1))

        return lambda: partial(check, self.rounds + 1)
