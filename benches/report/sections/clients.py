"""Postgres and Redis clients, beside the servers that they were written for."""

import json
import re
import sys
from pathlib import Path

from ..results import ROOT, Failure
from ..run import Run


def note_postgres(run: Run) -> None:
    run.need("pg_config")
    server = Path(run.output(["pg_config", "--bindir"]).strip()) / "postgres"
    if not server.exists():
        raise Failure("not installed: PostgreSQL's server")
    run.note_version("PostgreSQL", server, "--version")


def postgres(run: Run) -> None:
    note_postgres(run)
    run.script(
        [ROOT / "benches/postgres/run.sh", run.binary],
        KEYSTEAD_BASE_PORT=run.port,
        PYTHON=sys.executable,
        RUN_SECONDS=run.size("seconds", 5, 1),
        SCALE=run.size("scale", 1, 100),
    )


def redis(run: Run) -> None:
    run.need("redis-server", "redis-cli", "redis-benchmark", "go")
    run.note_version("Redis", "redis-server", "--version")
    scale = run.size("scale", 1, 100)
    run.script([ROOT / "benches/redis/run.sh", run.binary], KEYSTEAD_BASE_PORT=run.port, SCALE=scale)


def bullmq(run: Run) -> None:
    run.need("redis-server", "redis-cli", "node", "npm")
    run.note_version("Redis", "redis-server", "--version")
    folder = ROOT / "tests/redis-apps"
    run.result.versions["BullMQ"] = json.loads((folder / "node/package.json").read_text())["dependencies"]["bullmq"]
    command = [folder / "run.sh", "--jobs", run.size("jobs", 10_000, 100)]
    for _ in run.rounds():
        for name, target in {"Keystead": run.binary, "Redis": "--redis"}.items():
            output = run.output([*command, target, "bullmq-bench"], KEYSTEAD_BASE_PORT=run.port)
            rates = re.search(r"(?P<added>\d+) added, (?P<processed>\d+) processed, (?P<overall>\d+) overall", output)
            if not rates:
                raise Failure("bullmq-bench has printed no rates")
            for phase, rate in rates.groupdict().items():
                run.add(f"{name}, {phase}", int(rate))
