"""Keystead alone: failover, overload, backups and TLS."""

import json
import os
import resource
import time

from ..grid import grid
from ..results import ROOT, Failure
from ..run import Command, Run

# bench-elastic's status when it has measured everything, and a figure is beyond its bound.
BOUND_MISSED = 3
OVERLOADS = {
    "large puts": ["--reads", "0", "--value-size", "4000"],
    "small puts": ["--reads", "0", "--value-size", "100"],
    "tasks": ["--load", "task"],
}


def failover(run: Run) -> None:
    program = run.tool("bench-elastic")
    # The scenario always pins a count.
    with grid(run, 3) as peers:
        partitions = peers.partitions()
    run.add("partitions", partitions)
    sizes = ["--kills", run.size("kills", 30, 1), "--rate", run.size("rate", 5_000, 100)]
    sizes += ["--timers", run.size("timers", 1_000_000, 1_000), "--partitions", partitions]
    (report,) = json.loads(
        run.output([program, "failover", "--program", run.binary, "--json", *sizes], (0, BOUND_MISSED))
    )
    subject = ""
    for figure in report["figures"]:
        # "the same, longest" continues the figure before it.
        name = figure["name"].replace("the same", subject)
        subject = name.partition(",")[0]
        run.add(name, figure["value"])
        # A long gap is a result, but a lost or repeated write is a fault.
        if figure["holds"] is False and figure["unit"] != "ms":
            raise Failure(f"{name}: {figure['value']:g}")


def overload(run: Run) -> None:
    run.need("taskset")
    cores = sorted(os.sched_getaffinity(0))
    if len(cores) < 2:
        raise Failure("the peers and the client need a core each")
    for_peers, for_client = (["taskset", "--cpu-list", str(core)] for core in cores[:2])
    seconds, factor = run.size("seconds", 20, 1), run.size("factor", 5, 5)
    for name, load in OVERLOADS.items():
        options = ["--keys", "10000", *load]
        with grid(run, 3, pinned=for_peers) as peers:
            (calm,) = peers.bench(seconds / 2, range(1), *options, pinned=for_client)
            rate = round(factor * calm["ops_per_second"])
            changes = peers.metric("keystead_leader_changes_total")
            began, cpu = time.monotonic(), _children_cpu_s()
            report = peers.ask(
                "bench", "--rate", rate, "--ops", rate * seconds, *options, pinned=for_client, may_fail=True
            )
            run.add(f"{name}, client", 100 * (_children_cpu_s() - cpu) / (time.monotonic() - began))
            run.add(f"{name}, leader changes", peers.metric("keystead_leader_changes_total") - changes)
            run.add(f"{name}, peak", calm["ops_per_second"])
            run.add(f"{name}, completed", report["ops_per_second"])
            run.add(f"{name}, failed", report["errors"])
            run.add(f"{name}, failure p50", report["error_p50_us"] / 1000)
            run.add(f"{name}, failure p99", report["error_p99_us"] / 1000)


def _children_cpu_s() -> float:
    """Counts only processes that have ended, and so not the peers."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def backup(run: Run) -> None:
    run.script([ROOT / "benches/backup/run.sh", run.binary, run.size("mib", 1024, 4)], PORT=run.port)


def tls(run: Run) -> None:
    folder = run.work / "certs"
    run.output([run.binary, "cert", "ca", "--dir", folder])
    run.output([run.binary, "cert", "peer", "all", "--dir", folder, "--host", "127.0.0.1"])
    files = ["--tls-ca", folder / "ca.crt", "--tls-cert", folder / "all.crt", "--tls-key", folder / "all.key"]
    modes: dict[str, Command] = {"plaintext": [], "TLS": files}
    keys, events = run.size("keys", 100_000, 1_000), run.size("events", 5_000_000, 20_000)
    for _ in run.rounds():
        for name, options in modes.items():
            with grid(run, 3, tls=options) as peers:
                (puts,) = peers.bench(run.size("seconds", 10, 1), range(1), "--reads", 0, "--keys", keys)
                run.add(f"{name}, puts", puts["ops_per_second"])
                pipeline = peers.ask("bench", "--load", "pipeline", "--ops", events, "--keys", keys)
                run.add(f"{name}, events", pipeline["ops_per_second"])
