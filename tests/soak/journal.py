"""What happened in a run: progress, errors of clients, periods of faults, and failed checks."""

import json
import math
import re
import sys
import threading
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

# Clients may notice a fault this long after the grid has reported that it is over.
GRACE_SECONDS = 10

_CONFLICT = re.compile(r"\[40001\]|KS2005|KS7001")
_OUTAGE = re.compile(
    r"KS30(0[1-57-9]|1[03])|\[(08...|53000|57P03)\]"
    r"|^(OperationalError|ConnectionTimeout|ConnectionError|TimeoutError|ClusterDownError|BusyLoadingError):"
)
_MISCONFIGURED = re.compile(r"password|certificate|KS6004")


class AbortError(Exception):
    """The run cannot go on."""


def describe(error: BaseException) -> str:
    """One line with the error's class, SQLSTATE and message."""
    state = getattr(error, "sqlstate", None)
    return f"{type(error).__name__}{f'[{state}]' if state else ''}: {' '.join(str(error).split())}"


class Journal:
    """Shared by all threads."""

    def __init__(self, folder: Path) -> None:
        self.failures: list[str] = []
        self.errors: Counter[str] = Counter()
        self._started = time.monotonic()
        self._outages: list[list[float]] = []
        self._has_clients = True
        self._lock = threading.Lock()
        self._events = (folder / "events.log").open("w", buffering=1)
        self._errors = (folder / "errors.jsonl").open("w", buffering=1)

    def note(self, text: str) -> None:
        minutes = (time.monotonic() - self._started) / 60
        line = f"{time.strftime('%H:%M:%S', time.gmtime())} {minutes:6.1f} min  {text}\n"
        with self._lock:
            self._events.write(line)
            sys.stderr.write(line)

    def fail(self, text: str) -> None:
        self.failures.append(text)
        self.note(f"FAILED: {text}")

    @contextmanager
    def outage(self) -> Iterator[None]:
        """A period in which a peer is dead, unreachable or leaving, so that requests may fail."""
        period = [time.monotonic(), math.inf]
        self._outages.append(period)
        try:
            yield
        finally:
            period[1] = time.monotonic() + GRACE_SECONDS

    def dismiss_clients(self) -> None:
        """Ignores their further errors, because the servers are about to stop."""
        self._has_clients = False

    def error(self, client: str, text: str, since: float) -> None:
        """Records a client's error, whose cause lies after `since`. One without an explanation fails the run."""
        if not self._has_clients:
            return
        if _CONFLICT.search(text):
            kind = "conflict"
        elif _OUTAGE.search(text) and not _MISCONFIGURED.search(text) and any(since <= end for _, end in self._outages):
            kind = "outage"
        else:
            kind = "unexplained"
            self.fail(f"{client}: no fault explains {text}")
        with self._lock:
            self.errors[kind] += 1
            print(json.dumps({"time": time.time(), "client": client, "kind": kind, "error": text}), file=self._errors)
