"""Clients that work in rounds, each on its own thread, while the grid changes."""

import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

from peers import PATIENCE, Grid

Check = Callable[[Grid], None]


class Load(ABC):
    pause = 0.2

    def __init__(self, grid: Grid, name: str) -> None:
        self.grid, self.name = grid, name
        self.rounds = 0

    @abstractmethod
    def round(self) -> bool:
        """Does some work, and returns whether all of it succeeded. Raises on a wrong answer."""

    @abstractmethod
    def verify(self) -> str:
        """Compares the grid with the client's own record after the last round, and returns a summary."""

    def bracket(self) -> Callable[[], Check] | None:
        """Called before a backup. Its result is called after it, and gives the check of a restored grid."""
        return None


class Loads:
    def __init__(self, loads: Sequence[Load]) -> None:
        self.loads = loads
        self.stopping = threading.Event()
        self.failures: list[tuple[str, Exception]] = []
        self.threads = [threading.Thread(target=partial(self.repeat, load), daemon=True) for load in loads]
        for thread in self.threads:
            thread.start()

    def repeat(self, load: Load) -> None:
        try:
            while not self.stopping.wait(load.pause):
                load.rounds += load.round()
        except Exception as error:
            self.failures.append((load.name, error))

    def check(self) -> None:
        for name, error in self.failures:
            raise AssertionError(f"{name} failed: {error}") from error

    def advance(self) -> None:
        """Waits until each client has begun and completed a round."""
        goals = {load: load.rounds + 2 for load in self.loads}
        give_up = time.monotonic() + 2 * PATIENCE
        while waiting := [load.name for load, goal in goals.items() if load.rounds < goal]:
            self.check()
            assert time.monotonic() < give_up, f"no progress: {waiting}"
            time.sleep(0.2)

    def stop(self) -> None:
        self.advance()
        self.stopping.set()
        for thread in self.threads:
            thread.join()
        self.check()


class Counters(Load):
    """Increments eight counters in turn, each of which must return the number of the round."""

    KEYS = tuple(f"k{number}" for number in range(8))

    def __init__(self, grid: Grid, program: Path, age: str) -> None:
        super().__init__(grid, f"the {age} command")
        self.program, self.map = program, age

    def round(self) -> bool:
        for key in self.KEYS:
            total = int(self.grid.run(self.program, "incr", self.map, key))
            assert total == self.rounds + 1, f"{key} is {total} after {self.rounds + 1} increments"
        return True

    def verify(self) -> str:
        for program in (self.grid.old, self.grid.new):
            totals = [int(self.grid.run(program, "get", self.map, key)) for key in self.KEYS]
            assert totals == [self.rounds] * len(self.KEYS), f"{self.name}: {totals} after {self.rounds} rounds"
        return f"{len(self.KEYS) * self.rounds} increments, each counted once"

    def bracket(self) -> Callable[[], Check]:
        least = self.rounds

        def check(most: int, restored: Grid) -> None:
            for key in self.KEYS:
                total = int(restored.run(self.program, "incr", self.map, key)) - 1
                assert least <= total <= most, f"{self.name}: {key} is restored as {total}, not {least} to {most}"

        return lambda: partial(check, self.rounds + 1)


class Bench(Load):
    """The released command's benchmark, which exits with an error if a request fails."""

    def __init__(self, grid: Grid) -> None:
        super().__init__(grid, "the old benchmark")

    def round(self) -> bool:
        self.grid.run(self.grid.old, "bench", "--ops", 500, "--concurrency", 16, "--reads", 50)
        return True

    def verify(self) -> str:
        return f"{self.rounds} runs"
