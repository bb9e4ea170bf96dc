"""Measures Python functions on one peer with default settings and its data in TMPDIR. Needs keystead[functions]."""

import argparse
import socket
import statistics
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import measure

import keystead

SOURCE = f"""
    CREATE TABLE ids (id BIGINT, k AS MOD(id, {measure.KEYS})) WITH (
        'connector' = 'datagen', 'rows-per-second' = '1000000000',
        'fields.id.kind' = 'sequence', 'fields.id.start' = '0', 'fields.id.end' = '{measure.LAST_ID}')"""
RESULTS = {"scalar": "(SELECT id, scaled(id) AS n FROM ids)", "counter": "counter(TABLE ids PARTITION BY k)"}
TASKS = {"rolling-total": "built-in", "total": "Python"}
TASK_KEYS = 100


@contextmanager
def peer(binary: Path, port: int) -> Iterator[tuple[keystead.Client, measure.Output]]:
    with socket.create_server(("127.0.0.1", port)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"
    with tempfile.TemporaryDirectory() as work:
        options = ["--listen", address, "--data", f"{work}/data", "--worker-python", sys.executable]
        with (
            measure.running([str(binary.absolute()), "start", *options], TMPDIR=work) as output,
            keystead.connect(address, timeout=60) as grid,
        ):
            grid.apps.deploy(Path(__file__).with_name("app.py"))
            yield grid, output


def report_tasks(grid: keystead.Client, options: argparse.Namespace) -> None:
    """One client calls the two tasks in turn, so that both meet the same conditions."""
    for task in TASKS:
        grid.create_map(task, keystead.TEXT, keystead.MSGPACK)
    times_ms: dict[str, list[float]] = {task: [] for task in TASKS}
    rounds, warm = 0, time.monotonic() + options.warm_up
    while (now := time.monotonic()) < warm + options.seconds or len(times_ms["total"]) < 100:
        earlier, key = divmod(rounds, TASK_KEYS)
        for task, times in times_ms.items():
            sale = {"map": task, "time_s": 1_700_000_000, "amount": 1, "bucket_s": 3600, "buckets": 1}
            began = time.perf_counter()
            result = grid.task(task, str(key), sale)
            if now >= warm:
                times.append((time.perf_counter() - began) * 1000)
            if result != {"total": earlier + 1}:
                raise SystemExit(f"{task}: wrong result {result} after {earlier} calls")
        rounds += 1
    for task, times in times_ms.items():
        cuts = statistics.quantiles(times, n=100, method="inclusive")
        measure.figure(f"{TASKS[task]} task, p50", cuts[49])
        measure.figure(f"{TASKS[task]} task, p99", cuts[98])
        print(f"Keystead, {TASKS[task]} task: p50 {cuts[49]:.2f} ms, p99 {cuts[98]:.2f} ms ({len(times):,} calls)")


def main() -> None:
    parser = measure.parser(__doc__, [*RESULTS, "task"])
    parser.add_argument("binary", type=Path, help="a release build of keystead")
    parser.add_argument("--port", type=int, default=0, help="the peer's port; 0 takes a free one")
    options = parser.parse_args()
    for job in options.jobs:
        with peer(options.binary, options.port) as (grid, output):
            if job == "task":
                report_tasks(grid, options)
                continue
            insert = f"INSERT INTO printed SELECT id, n FROM {RESULTS[job]} WHERE {measure.FILTERS[job]}"
            grid.sql(f"{SOURCE}; {measure.SINK}; {insert}").fetchall()
            measure.report("Keystead", job, output, options)


if __name__ == "__main__":
    main()
