"""Times and checks a job in the same way for both engines.

Each job reads an endless sequence of ids, and its Python function returns a row for every one. A filter in SQL passes
one row in 1,000 to the connector `print`, so the rate of printed lines gives the rate of events at the sink.
"""

import argparse
import json
import os
import queue
import re
import signal
import subprocess
import threading
import time
from collections import defaultdict, deque
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass

KEYS = int(os.environ.get("KEYS", "10000"))
SAMPLE = min(KEYS, 1_000)
MIN_ROWS = 20
LAST_ID = 10**15 - 1
PARALLELISM = 2
TIMEOUT_S = 180

SINK = "CREATE TABLE printed (id BIGINT, n BIGINT) WITH ('connector' = 'print')"
# Conditions on `id` and the function's result `n`. The first also passes every wrong result.
FILTERS = {"scalar": f"MOD(n, {SAMPLE}) = 1 OR n <> 3 * id + 1", "counter": f"MOD(id, {SAMPLE}) = 0 OR n < 1"}
ROW = re.compile(r"\+I\[(\d+), (.*)\]")


@dataclass(frozen=True)
class Row:
    seen_s: float
    id: int
    n: int


def parser(description: str | None, jobs: list[str]) -> argparse.ArgumentParser:
    result = argparse.ArgumentParser(description=description, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    result.add_argument("--jobs", nargs="+", choices=jobs, default=jobs, help="what to run")
    result.add_argument("--warm-up", type=float, default=8, help="seconds to ignore after a job's first result")
    result.add_argument("--seconds", type=float, default=12, help="seconds to measure each job")
    return result


def figure(name: str, value: float) -> None:
    """Appends a sample to the file in FIGURES, like benches/figure.sh."""
    with open(os.environ.get("FIGURES", os.devnull), "a") as file:
        print(json.dumps({"name": name, "value": value}), file=file)


class Output:
    """A process's lines, with the times at which they arrived."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        self._lines: queue.SimpleQueue[tuple[float, str] | None] = queue.SimpleQueue()
        self._skipped: deque[str] = deque(maxlen=100)
        threading.Thread(target=self._read, args=(process,), daemon=True).start()

    def _read(self, process: subprocess.Popen[str]) -> None:
        for line in process.stdout or ():
            self._lines.put((time.monotonic(), line))
        self._lines.put(None)

    def next_row(self) -> Row:
        deadline = time.monotonic() + TIMEOUT_S
        with suppress(queue.Empty):
            while item := self._lines.get(timeout=max(0, deadline - time.monotonic())):
                seen_s, line = item
                if found := ROW.search(line):
                    return Row(seen_s, int(found[1]), int(found[2]))
                self._skipped.append(line)
        raise SystemExit(f"{''.join(self._skipped)}The job has ended, or printed no row for {TIMEOUT_S} s.")


@contextmanager
def running(command: Sequence[str], **variables: str) -> Iterator[Output]:
    """Runs an engine, and kills it with its children at the end."""
    process = subprocess.Popen(
        command,
        env=os.environ | variables,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        start_new_session=True,
    )
    try:
        yield Output(process)
    finally:
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def check(job: str, rows: list[Row]) -> None:
    """Fails on a wrong result, and on a repeated or missing event."""
    ids: defaultdict[int, set[int]] = defaultdict(set)
    for row in rows:
        earlier = ids[row.id % KEYS]
        if row.id in earlier or row.id % SAMPLE or row.n != (3 * row.id + 1 if job == "scalar" else len(earlier) + 1):
            raise SystemExit(f"{job}: wrong or repeated result {row.n} for id {row.id}")
        earlier.add(row.id)
    for key, seen in ids.items():
        # Flink gives each instance of the source an equal range.
        if any(each - KEYS not in seen and each % ((LAST_ID + 1) // PARALLELISM) != key for each in seen):
            raise SystemExit(f"{job}: events of key {key} are missing")


def report(engine: str, job: str, output: Output, options: argparse.Namespace) -> None:
    rows = [output.next_row()]

    def read_for(seconds: float, min_rows: int = 0) -> tuple[int, float]:
        # It ends on the first row of a batch, so that whole batches are measured.
        until = rows[-1].seen_s + seconds
        rows.extend(output.next_row() for _ in range(min_rows))
        while rows[-1].seen_s <= until:
            rows.append(output.next_row())
        return len(rows) * SAMPLE, rows[-1].seen_s

    (before, began), (after, ended) = read_for(options.warm_up), read_for(options.seconds, MIN_ROWS)
    check(job, rows)
    events, seconds = after - before, ended - began
    figure(f"{engine}, {job}", events / seconds)
    print(f"{engine}, {job}: {events / seconds:,.0f} events/s ({events:,} in {seconds:.1f} s, checked)", flush=True)
