"""What the Python programs share. run.sh sets REDIS_URL, and starts each program in an empty folder."""

import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

URL = os.environ["REDIS_URL"]
# Seconds to wait for any one outcome.
PATIENCE = 45


@contextmanager
def worker(program: str, *arguments: str) -> Iterator[None]:
    """Runs a library's own worker command, and expects a clean shutdown after SIGTERM."""
    process = subprocess.Popen([Path(sys.executable).with_name(program), *arguments])
    try:
        yield
    finally:
        process.terminate()
    # RQ's worker can miss its own signal to stop listening, with Redis too. It then waits for 60 s.
    expect(process.wait(60 + PATIENCE), 0)


def expect(actual: object, expected: object) -> None:
    assert actual == expected, f"expected {expected!r}, got {actual!r}"


def eventually(read: Callable[[], object], expected: object) -> None:
    deadline = time.monotonic() + PATIENCE
    while (actual := read()) != expected and time.monotonic() < deadline:
        time.sleep(0.1)
    expect(actual, expected)


def record(file: str, value: object) -> None:
    """Notes outside the server that a job ran."""
    with open(file, "a") as lines:
        lines.write(f"{value}\n")


def recorded(file: str) -> list[str]:
    return Path(file).read_text().splitlines() if Path(file).exists() else []


def expect_each_ran_once(count: int) -> None:
    expect(sorted(map(int, recorded("ran"))), list(range(count)))
