"""Maps, tasks and transactions, beside Hazelcast and Ignite."""

import csv
import json
import shutil
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from subprocess import Popen
from typing import Any

from .. import install
from ..grid import Grid, grid
from ..results import Failure
from ..run import Run, memory_mib

LOADS = {"puts": ["--reads", "0"], "gets": ["--reads", "100"], "tasks": ["--load", "task"]}
# What Hazelcast and Ignite reach by reflection.
OPENED = {
    "java.base": "java.io java.lang java.lang.invoke java.math java.nio java.time java.util java.util.concurrent"
    " java.util.concurrent.atomic java.util.concurrent.locks jdk.internal.access jdk.internal.misc jdk.internal.ref"
    " sun.nio.ch sun.reflect.generics.reflectiveObjects sun.util.calendar",
    "java.management": "com.sun.jmx.mbeanserver sun.management",
    "java.sql": "java.sql",
    "jdk.management": "com.sun.management.internal",
}
# A JVM is warm when three runs in a row are at most this much faster than its best before them.
STEADY = 1.03


class JavaGrid:
    """The client of benches/grids."""

    def __init__(self, run: Run, client: Popen[str], servers: list[Popen[str]]) -> None:
        self._run, self._client, self.servers = run, client, servers

    def _ask(self, request: str) -> Any:
        assert self._client.stdin and self._client.stdout
        print(request, file=self._client.stdin, flush=True)
        for line in self._client.stdout:
            print(line, end="", file=self._run.log, flush=True)
            if line.startswith('{"rate"'):
                if any(server.poll() is not None for server in self.servers):
                    raise Failure("a Java server has ended")
                return json.loads(line)
        raise Failure("the Java client has failed")

    def measure(self, name: str, load: str, keys: int, seconds: int) -> None:
        run, request = self._run, f"{load} {keys} {seconds}"
        least, most = run.size("least warm-up", 100, 0), run.size("most warm-up", 300, 1)
        waited, is_warm = warm_up(lambda: float(self._ask(request)["rate"]), seconds, least, most)
        run.add("warm-up", waited)
        run.add(f"{name}, is warm", is_warm)
        for _ in run.rounds():
            reply = self._ask(request)
            run.add(name, reply["rate"])
            run.add(f"{name}, p99", reply["p99_ms"])


def warm_up(rate: Callable[[], float], seconds: int, least: int, most: int) -> tuple[int, bool]:
    """Repeats a run until its rate stops rising. Returns the seconds that it took, and whether the rate has stopped."""
    rates: list[float] = []
    while True:
        rates.append(rate())
        waited, is_steady = len(rates) * seconds, len(rates) > 3 and max(rates[-3:]) <= STEADY * max(rates[:-3])
        if waited >= most or (waited >= least and is_steady):
            return waited, is_steady


@contextmanager
def java_grid(run: Run, java: list[str], system: str) -> Iterator[JavaGrid]:
    opens = [f"--add-opens={module}/{name}=ALL-UNNAMED" for module, names in OPENED.items() for name in names.split()]
    # With the default on two cores, CompletableFuture would start a thread for each callback.
    pool = f"-Djava.util.concurrent.ForkJoinPool.common.parallelism={max(2, run.result.machine.cores - 1)}"
    settings = ["-Xms1g", "-Xmx1g", "-XX:+UseG1GC", "-Djava.net.preferIPv4Stack=true", f"-Dport={run.port + 20}", pool]
    command = [*java, *settings, *opens, "Grids", system]
    with ExitStack() as running:
        servers = [running.enter_context(run.started([*command, number], run.log)) for number in range(3)]
        yield JavaGrid(run, running.enter_context(run.started(command)), servers)
    for folder in run.work.glob("ignite-*"):
        shutil.rmtree(folder)


def _loads(run: Run, peers: Grid, name: str) -> None:
    keys, seconds = run.size("keys", 100_000, 1_000), run.size("seconds", 10, 1)
    for load, options in LOADS.items():
        for report in peers.bench(seconds, run.rounds(), "--keys", keys, *options):
            run.add(f"{name}, {load}", report["ops_per_second"])
            run.add(f"{name}, {load}, p99", report["p99_us"] / 1000)


def maps(run: Run) -> None:
    install.note_java(run, "grids", Hazelcast="hazelcast.version", Ignite="ignite.version")
    java = install.java(run, "grids")
    keys, seconds = run.size("keys", 100_000, 1_000), run.size("seconds", 10, 1)

    def other(name: str) -> None:
        with java_grid(run, java, name.lower()) as servers:
            for load in LOADS:
                servers.measure(f"{name}, {load}", load, keys, seconds)
            for server in servers.servers:
                run.add(f"{name}, memory", memory_mib(server))

    # Keystead runs between the others, so that it is close in time to both.
    other("Hazelcast")
    with grid(run, 3) as peers:
        _loads(run, peers, "Keystead")
        for peer in peers.peers:
            run.add("Keystead, memory", memory_mib(peer))
    other("Ignite")


def partitions(run: Run) -> None:
    run.need("redis-benchmark")
    sets = ["-t", "set", "-c", 50, "-r", 100_000, "-n", run.size("sets", 50_000, 200), "--csv"]
    for name, options in {"1": ["--partitions", "1"], "default": [], "12": ["--partitions", "12"]}.items():
        with grid(run, 3, *options, has_redis=True) as peers:
            _loads(run, peers, name)
            for _ in run.rounds():
                *_, row = csv.reader(run.output(["redis-benchmark", "-p", peers.redis_ports[0], *sets]).splitlines())
                run.add(f"{name}, sets", float(row[1]))
            run.add(f"{name}, partitions", peers.partitions())


def transactions(run: Run) -> None:
    install.note_java(run, "grids", Ignite="ignite.version")
    java = install.java(run, "grids")
    accounts = {"many": run.size("many", 100_000, 1_000), "few": run.size("few", 10, 10)}
    sizes = {"many": run.size("many, transfers", 15_000, 100), "few": run.size("few, transfers", 2_000, 20)}
    for load in ["transfer", "increments"]:
        for name, keys in accounts.items():
            with grid(run, 3) as peers:
                for _ in run.rounds():
                    # Under contention a transfer may run out of attempts. The page counts those.
                    report = peers.ask("bench", "--load", load, "--keys", keys, "--ops", sizes[name], may_fail=True)
                    _check_sum(run, peers, keys)
                    run.add(f"{load}, {name}", report["ops_per_second"])
                    run.add(f"{load}, {name}, failed", report["errors"])
    with java_grid(run, java, "ignite-durable") as servers:
        for name, keys in accounts.items():
            servers.measure(f"Ignite, {name}", "transfers", keys, run.size("seconds", 10, 1))


def _check_sum(run: Run, peers: Grid, count: int) -> None:
    """`bench` leaves out its own check after a failed transfer."""
    accounts = csv.DictReader(run.output(peers.client("export", "bench-accounts", "--format", "csv")).splitlines())
    balances = [int(account["value"]) for account in accounts]
    if (len(balances), sum(balances)) != (count, 0):
        raise Failure(f"{len(balances)} of Keystead's {count} accounts are left, and sum to {sum(balances)}")
