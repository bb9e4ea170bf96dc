"""Upgrades grids of a release. .ci/upgrade prepares the arguments and the packages, and runs this."""

import argparse
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable
from functools import partial
from pathlib import Path

import programs
import refusals
from entries import Entries
from features import Features
from load import Bench, Counters, Load, Loads
from peers import PATIENCE, Grid, Release, say
from python_load import PythonLoad
from redis_load import RedisLoad
from saved import Saved
from sql_load import PostgresLoad, SqlLoad
from users import Users


class Upgrade:
    """A running grid of the release, with what every release has: maps, and commands that write to them."""

    def __init__(self, grid: Grid) -> None:
        self.grid = grid
        self.entries = Entries(grid)
        self.loads = Loads(self.clients())
        self.loads.advance()

    def clients(self) -> list[Load]:
        grid = self.grid
        return [Counters(grid, grid.old, "old"), Counters(grid, grid.new, "new"), Bench(grid)]

    def restart(self, peer: int) -> None:
        self.grid.stop([peer])
        self.grid.start(self.grid.new, [peer])
        self.loads.advance()
        say(f"n{peer} is restarted")

    def check_at(self, peer: int) -> None:
        """Checks that a peer serves what the others have stored."""
        assert self.grid.run(self.grid.old, "get", "text", "key1", peer=peer) == "naïve"

    def before(self) -> None:
        say("the released grid is under load")

    def after(self) -> None:
        self.loads.advance()
        say("the upgraded grid serves all clients")

    def repartition(self) -> None:
        for count in (16, 4):
            self.grid.run(self.grid.new, "repartition", count, "--within", PATIENCE)
            self.loads.advance()
            say(f"the grid has {count} partitions")

    def verify(self) -> None:
        self.loads.stop()
        self.entries.check(self.grid)
        for load in self.loads.loads:
            say(f"{load.name}: {load.verify()}")

    def restore(self) -> None:
        """Restores what was saved on the way. This release can save nothing."""


class FullUpgrade(Upgrade):
    """Adds what came with 0.1.1: SQL, Redis, the Python package, savepoints and backups."""

    def __init__(self, grid: Grid, users: Users | None = None) -> None:
        self.users, self.sql, self.features = users, SqlLoad(grid), Features(grid)
        self.saved: list[Saved] = []
        super().__init__(grid)

    def clients(self) -> list[Load]:
        redis = [RedisLoad(self.grid, peer) for peer in (*self.grid.peers, None)]
        return [*super().clients(), *redis, PythonLoad(self.grid), self.sql, PostgresLoad(self.sql)]

    def check_at(self, peer: int) -> None:
        super().check_at(peer)
        self.features.check(peer)
        if self.users:
            self.users.check(peer)

    def save(self, when: str, peer: int) -> None:
        self.saved.append(Saved(when, peer, self.sql, self.loads.loads, self.entries))

    def before(self) -> None:
        super().before()
        self.check_at(0)
        self.save("before the upgrade", 0)
        if self.grid.release.has_tables:
            self.features.use_all(0)

    def after(self) -> None:
        self.sql.confirm_released_job(self.grid)
        super().after()
        self.check_at(1)
        self.save("after the upgrade", 1)
        self.features.use_all(2)
        self.sql.launch("planned_after_the_upgrade", self.grid.new, 0)

    def verify(self) -> None:
        super().verify()
        self.check_at(0)

    def restore(self) -> None:
        for saved in self.saved:
            saved.restore_backup()
            saved.restore_savepoint(planned_again=True)
            if saved.needs_statement:
                saved.check_saved_plan_is_refused()
            else:
                saved.restore_savepoint(planned_again=False)


def under_load(grid: Grid) -> None:
    """The old procedure is refused, and then the whole grid stops while its clients keep trying. It has users."""
    with grid:
        grid.start(grid.old, grid.peers)
        run = Upgrade(grid) if grid.release.is_first else FullUpgrade(grid, Users(grid))
        run.before()
        refusals.check_member(grid, 0)
        refusals.check_newcomers(grid)
        run.loads.advance()

        grid.stop([0], signal.SIGKILL)
        grid.stop([1, 2])
        say("the released grid is killed in part, and otherwise stopped")
        grid.start(grid.new, grid.peers)
        run.after()

        for peer in grid.peers:
            run.restart(peer)
        run.repartition()
        run.verify()
        programs.check_command(grid)
    run.restore()


def step_by_step(grid: Grid, backend: str) -> None:
    """Peers join one by one and are upgraded one by one, and the last is first started with the old program."""
    grid.variables["KEYSTEAD_BACKEND"] = backend
    with grid:
        grid.seeds = grid.address(0)
        for peer in grid.peers:
            grid.spawn(grid.old, peer, "--partitions", "8")
            grid.await_log(peer, f"n{peer} is ready")
        # In 0.1.0, `members --wait` passes only when each partition has all its replicas.
        grid.await_ready(grid.peers)
        entries = Entries(grid)
        # The founder's only seed is itself, so it knows the others only from its metadata.
        refusals.check_member(grid, 0)
        refusals.check_member(grid, 0, signal.SIGKILL)

        grid.stop(grid.peers)
        for peer in (0, 1):
            grid.spawn(grid.new, peer)
            grid.await_listening(peer)
        refusals.check_latecomer(grid, 2, entries)
        grid.spawn(grid.new, 2)
        grid.await_ready(grid.peers)
        refusals.check_way_back(grid, 1)
        entries.check(grid)
        if backend == "sled":
            programs.check_examples(grid)


def with_tls(grid: Grid) -> None:
    if grid.release.is_first:
        say("this release has no TLS")
        return
    certificates = grid.folder / "certs"
    for arguments in (["ca"], ["peer", "peer"]):
        subprocess.run([grid.old, "cert", *arguments, "--dir", certificates], check=True, stdout=subprocess.DEVNULL)
    files = {"CA": "ca.crt", "CERT": "peer.crt", "KEY": "peer.key"}
    tls = {f"KEYSTEAD_TLS_{option}": str(certificates / name) for option, name in files.items()}
    grid.variables = tls
    with grid:
        grid.start(grid.old, grid.peers)
        entries = Entries(grid)
        refusals.check_member(grid, 0)
        refusals.check_newcomers(grid)

        grid.stop([0])
        grid.variables = {}
        assert "cannot learn which release" in grid.refused_start(grid.new, 0)
        say("a member that has lost its TLS options is refused too")
        grid.variables = tls

        grid.stop([1, 2])
        grid.start(grid.new, grid.peers)
        entries.check(grid)


def main() -> None:
    parts: dict[str, Callable[[Grid], None]] = {
        **{backend: partial(step_by_step, backend=backend) for backend in ("sled", "memory", "fjall")},
        "tls": with_tls,
        "under-load": under_load,
    }
    parser = argparse.ArgumentParser(
        description=__doc__, epilog="Example: main.py old/keystead target/debug/keystead old/source --first-port 21000"
    )
    parser.add_argument("old", type=Path, help="the released program")
    parser.add_argument("new", type=Path, help="today's program")
    parser.add_argument("source", type=Path, help="the release's files, with its Python package in installed/")
    parser.add_argument("--first-port", type=int, required=True, help="the first of 12 ports")
    parser.add_argument("--only", choices=parts, help="runs one part")
    arguments = parser.parse_args()

    for variable in [variable for variable in os.environ if variable.startswith("KEYSTEAD_")]:
        del os.environ[variable]
    # gRPC's handlers would otherwise hold up every command that this process starts.
    os.environ["GRPC_ENABLE_FORK_SUPPORT"] = "0"
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    release = Release(arguments.old.absolute(), arguments.source.resolve())
    for name in [arguments.only] if arguments.only else parts:
        say(f"== {name}")
        work = Path(tempfile.mkdtemp(prefix="upgrade-"))
        grid = Grid(work / name, release, arguments.new.absolute(), arguments.first_port)
        try:
            parts[name](grid)
            assert not grid.faults, "\n".join(grid.faults)
        except BaseException:
            for log in sorted(work.rglob("n?.log"), key=lambda log: log.stat().st_mtime)[-4:]:
                print(f"==> {log}", *log.read_text(errors="replace").splitlines()[-20:], sep="\n", file=sys.stderr)
            print(f"the peers' logs and data are kept in {work}", file=sys.stderr)
            raise
        shutil.rmtree(work)


if __name__ == "__main__":
    main()
