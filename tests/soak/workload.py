"""What the applications have in common: clients that work at a fixed rate, and audits between faults."""

import random
import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from grid import PATIENCE_SECONDS, Grid
from journal import AbortError, Journal, describe


@dataclass(frozen=True)
class Context:
    grid: Grid
    journal: Journal
    seed: int
    load: float

    def random(self, name: str) -> random.Random:
        return random.Random(f"{self.seed} {name}")


class Client(threading.Thread):
    """Repeats a step, which returns whether it has made progress. It does not make up for lost time."""

    def __init__(self, name: str, per_second: float, step: Callable[[], bool], journal: Journal) -> None:
        super().__init__(name=name, daemon=True)
        self.steps = 0
        self.progressed = time.monotonic()
        self.longest_stall = 0.0
        self._interval, self._step, self._journal = 1 / per_second, step, journal
        self._allowed, self._busy = threading.Event(), threading.Lock()

    def run(self) -> None:
        previous = time.monotonic()
        while self._allowed.wait():
            began, pause = time.monotonic(), self._interval
            with self._busy:
                if not self._allowed.is_set():
                    continue
                try:
                    if self._step():
                        self.steps += 1
                        self.longest_stall = max(self.longest_stall, time.monotonic() - self.progressed)
                        self.progressed = time.monotonic()
                except Exception as error:
                    # The connection may have broken at any time since its last use.
                    self._journal.error(self.name, describe(error), previous)
                    pause = max(pause, 1)
            previous = began
            time.sleep(max(0, began + pause - time.monotonic()))

    def pause(self) -> None:
        self._allowed.clear()
        if not self._busy.acquire(timeout=PATIENCE_SECONDS):
            raise AbortError(f"{self.name} has had no answer for {PATIENCE_SECONDS} s")
        self._busy.release()

    def resume(self) -> None:
        self.progressed = time.monotonic()
        self._allowed.set()


class Workload(ABC):
    """An application. Its constructor creates its tables, users and clients."""

    def __init__(self, name: str, context: Context) -> None:
        self.name, self.grid, self.journal = name, context.grid, context.journal
        self.clients: list[Client] = []
        self._load = context.load

    def add_client(self, name: str, per_second: float, step: Callable[[], bool]) -> None:
        self.clients.append(Client(f"{self.name}/{name}", per_second * self._load, step, self.journal))

    def start(self) -> None:
        for client in self.clients:
            client.start()
            client.resume()

    def pause(self) -> None:
        for client in self.clients:
            client.pause()

    @contextmanager
    def paused(self) -> Iterator[None]:
        self.pause()
        yield
        for client in self.clients:
            client.resume()

    @abstractmethod
    def audit(self) -> Iterator[str]:
        """Yields every difference between the grid and the ledger. The clients are paused, and the grid is whole."""

    @abstractmethod
    def tamper(self) -> None:
        """Changes data without telling the ledger."""

    @abstractmethod
    def counts(self) -> dict[str, int]:
        """Figures for the report."""
