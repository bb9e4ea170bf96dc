"""A new Keystead grid on loopback, with default settings unless options are given."""

import json
import os
import shutil
import subprocess
import tempfile
import time
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from .results import Failure
from .run import Command, Run

READY_WITHIN_S = 120


class Grid:
    def __init__(self, run: Run, count: int, options: Command, tls: Command, pinned: Command, has_redis: bool) -> None:
        self._run, self._options, self._tls, self._pinned = run, options, tls, pinned
        self._addresses = [f"127.0.0.1:{run.port + number}" for number in range(count)]
        self._http = [f"127.0.0.1:{run.port + 10 + number}" for number in range(count)]
        self.redis_ports = [run.port + 50 + number for number in range(count if has_redis else 0)]
        self._folder = Path(tempfile.mkdtemp(dir=run.work))
        self._running = ExitStack()
        self.peers: list[subprocess.Popen[str]] = []

    def start(self) -> None:
        """Starts the peers, and waits until all are ready."""
        began, seeds = time.monotonic(), ",".join(self._addresses)
        logs = [self._folder / f"{number}.log" for number in range(len(self._addresses))]
        for number, (address, http, log) in enumerate(zip(self._addresses, self._http, logs, strict=True)):
            places = ["--listen", address, "--http", http, "--seeds", seeds, "--data", log.with_suffix("")]
            if self.redis_ports:
                places += ["--redis", f"127.0.0.1:{self.redis_ports[number]}"]
            command = [*self._pinned, self._run.binary, "start", *places, *self._options, *self._tls]
            output = self._running.enter_context(log.open("w"))
            self.peers.append(self._running.enter_context(self._run.started(command, output)))
        while not all("is ready" in log.read_text() for log in logs):
            if time.monotonic() > began + READY_WITHIN_S or any(peer.poll() is not None for peer in self.peers):
                raise Failure("a peer has not started")
            time.sleep(0.01)

    def remove(self) -> None:
        self._running.close()
        for log in sorted(self._folder.glob("*.log")):
            lines = log.read_text().splitlines()[-20:]
            print(f"The end of peer {log.stem}'s log:", *lines, sep="\n", file=self._run.log, flush=True)
        shutil.rmtree(self._folder)

    def client(self, *arguments: object) -> Command:
        return [self._run.binary, *arguments, "--endpoint", ",".join(self._addresses), *self._tls]

    def ask(self, *arguments: object, pinned: Command = (), may_fail: bool = False) -> Any:
        """Runs a client command with --json. With `may_fail`, it needs only to print its report."""
        output = self._run.output([*pinned, *self.client(*arguments, "--json")], range(128) if may_fail else (0,))
        if not output:
            raise Failure(f"`keystead {arguments[0]}` has printed no report")
        return json.loads(output)

    def bench(self, seconds: float, runs: range, *options: object, pinned: Command = ()) -> list[Any]:
        """Measures a closed loop. `bench` counts operations, so a warm-up finds how many take about `seconds`."""
        ops, took = 256, 0.0
        while took < seconds / 2:
            report = self.ask("bench", "--ops", ops, *options, pinned=pinned)
            took, ops = report["seconds"], max(256, round(report["ops_per_second"] * seconds))
        return [self.ask("bench", "--ops", ops, *options, pinned=pinned) for _ in runs]

    def partitions(self) -> int:
        return int(self.ask("repartition")["count"])

    def metric(self, name: str) -> float:
        """The sum over all peers and labels."""
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        values: list[float] = []
        for address in self._http:
            with direct.open(f"http://{address}/metrics", timeout=60) as reply:
                lines = reply.read().decode().splitlines()
            values += (float(line.split()[-1]) for line in lines if line.startswith((f"{name} ", f"{name}{{")))
        if not values:
            raise Failure(f"the peers have no metric {name}")
        return sum(values)


@contextmanager
def grid(
    run: Run, count: int, *options: object, tls: Command = (), pinned: Command = (), has_redis: bool = False
) -> Iterator[Grid]:
    """`tls` has the options of both peers and clients. `pinned` is a command that the peers run under."""
    new = Grid(run, count, options, tls, pinned, has_redis)
    try:
        # Otherwise the peers' syncs would wait for other programs' pages.
        os.sync()
        new.start()
        yield new
    finally:
        new.remove()
