"""Samples of the peers' resources, and the rule by which they level off."""

import csv
import statistics
import threading
import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import psutil
from grid import Grid

SAMPLE_SECONDS = 5
# The first third must cover the receipts' retention and a whole round of faults.
SHORTEST_JUDGED_MINUTES = 45
# A resource has levelled off if the last third exceeds the middle third by at most this share plus its allowance.
GROWTH = 0.10
ALLOWANCES = {"memory_mib": 8, "disk_mib": 16, "threads": 4, "descriptors": 8}


@dataclass(frozen=True)
class Trend:
    """`thirds` are the 90th percentiles of the samples in each third of the run. `level` is None if not judged."""

    process: str
    resource: str
    thirds: list[float]
    limit: float
    level: bool | None


def _disk_bytes(folder: Path) -> int:
    total = 0
    with suppress(FileNotFoundError):
        for path in folder.rglob("*"):
            with suppress(FileNotFoundError):
                total += path.stat().st_blocks * 512
    return total


def _measure(process: psutil.Process) -> dict[str, float]:
    memory = process.memory_info()
    return {
        # Without the pages of files, which the kernel drops and reads again, and which would hide a leak.
        "memory_mib": round((memory.rss - memory.shared) / 2**20, 1),
        "threads": process.num_threads(),
        "descriptors": process.num_fds(),
        "cpu_seconds": round(sum(process.cpu_times()[:2]), 1),
    }


class Sampler(threading.Thread):
    """Writes samples.csv. The veteran and its worker are judged by themselves, and the others by their largest."""

    def __init__(self, grid: Grid) -> None:
        super().__init__(daemon=True)
        self._grid, self._ended = grid, threading.Event()
        # A series that gets no samples, or none in the last third, fails.
        self._series: dict[tuple[str, str], dict[float, float]] = {
            (group, resource): {}
            for group in ("other peers", "other workers", "veteran peer", "veteran worker")
            for resource in ALLOWANCES
            if "peer" in group or resource != "disk_mib"
        }
        self._began = time.monotonic()

    def run(self) -> None:
        with (self._grid.folder / "samples.csv").open("w", buffering=1) as file:
            writer = csv.DictWriter(file, ["seconds", "peers", "peer", "process", "pid", *ALLOWANCES, "cpu_seconds"])
            writer.writeheader()
            while not self._ended.wait(SAMPLE_SECONDS):
                now = round(time.monotonic() - self._began, 1)
                for name, kind, pid, figures in self._sample():
                    peers = len(self._grid.peers)
                    writer.writerow(
                        {"seconds": now, "peers": peers, "peer": name, "process": kind, "pid": pid, **figures}
                    )
                    group = f"veteran {kind}" if name == self._grid.veteran.name else f"other {kind}s"
                    for resource in ALLOWANCES.keys() & figures.keys():
                        series = self._series[group, resource]
                        series[now] = max(series.get(now, 0), figures[resource])

    def _sample(self) -> Iterator[tuple[str, str, int, dict[str, float]]]:
        for peer in self._grid.peers:
            if started := peer.process:
                with suppress(psutil.Error):
                    process = psutil.Process(started.pid)
                    disk = round(_disk_bytes(peer.data) / 2**20, 1)
                    yield peer.name, "peer", process.pid, {**_measure(process), "disk_mib": disk}
                    for worker in process.children():
                        yield peer.name, "worker", worker.pid, _measure(worker)

    def finish(self) -> list[Trend]:
        self._ended.set()
        self.join()
        duration = time.monotonic() - self._began
        is_judged, trends = duration >= SHORTEST_JUDGED_MINUTES * 60, []
        for (group, resource), series in sorted(self._series.items()):
            parts: list[list[float]] = [[], [], []]
            for seconds, value in series.items():
                parts[min(2, int(3 * seconds / duration))].append(value)
            # Rounds differ in their peers and partitions, and the log is cut in steps, so high values are compared.
            thirds = [_ninetieth_percentile(part) for part in parts]
            limit = round(thirds[1] * (1 + GROWTH) + ALLOWANCES[resource], 1)
            trends.append(Trend(group, resource, thirds, limit, 0 < thirds[2] <= limit if is_judged else None))
        return trends


def _ninetieth_percentile(values: list[float]) -> float:
    return round(statistics.quantiles(values, n=10, method="inclusive")[-1], 1) if len(values) > 1 else 0
