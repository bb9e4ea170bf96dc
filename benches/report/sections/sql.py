"""SQL jobs: Nexmark beside Flink, an OVER window, and change capture beside Debezium."""

from .. import install
from ..results import ROOT
from ..run import Run
from .clients import note_postgres


def nexmark(run: Run) -> None:
    program = run.tool("keystead-nexmark")
    install.note_java(run, "nexmark/flink", Flink="flink")
    # A new folder, so that Flink's times of an earlier run are not used again.
    folder = run.work / "nexmark"
    folder.mkdir()
    (folder / "jars").symlink_to(install.jars(run, "nexmark/flink"))
    events, checked = run.size("events", 10_000_000, 20_000), run.size("checked", 110_000, 5_000)
    queries = ",".join(map(str, range(run.size("queries", 23, 3))))
    command = [program, "--keystead", run.binary, "--dir", folder, "--queries", queries, "--json", "--reuse-flink"]
    for count in [1, 3]:
        # It fails if a result differs from Flink's.
        for outcome in run.json_lines([*command, "--events", events, "--check-events", checked, "--peers", count]):
            run.add(f"q{outcome['query']}, peers {count}", outcome["keystead_seconds"])
            if count == 1:
                run.add(f"q{outcome['query']}, Flink", outcome["flink_seconds"])


def over(run: Run) -> None:
    run.script([ROOT / "benches/streams/run.sh", run.binary, 1, "over"], PORT=run.port, SCALE=run.size("scale", 1, 100))


def capture(run: Run) -> None:
    run.need("psql", "pg_recvlogical", "mariadb", "/usr/sbin/mariadbd")
    install.note_java(run, "capture", Debezium="debezium.version")
    note_postgres(run)
    run.note_version("MariaDB", "/usr/sbin/mariadbd", "--version")
    run.script(
        [ROOT / "benches/capture/run.sh", run.binary],
        KEYSTEAD_BENCH_PORT=run.port,
        ROWS=run.size("rows", 1_000_000, 10_000),
        CHANGES=run.size("changes", 500_000, 100_000),
        RATE=run.size("rate", 10_000, 200),
        LIVE_SECONDS=run.size("seconds", 15, 2),
    )
