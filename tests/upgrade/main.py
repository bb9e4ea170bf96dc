"""Upgrades grids of a release under load. .ci/upgrade prepares the arguments and the packages, and runs this."""

import argparse
import os
import shutil
import signal
import sys
import tempfile
from pathlib import Path

import definitions
import programs
from entries import Entries
from features import Features
from load import Bench, Counters, Load, Loads
from peers import PATIENCE, CommandError, Grid, Release, eventually, say
from python_load import PythonLoad
from redis_load import RedisLoad
from saved import Saved
from sql_load import PostgresLoad, SqlLoad
from users import PASSWORD, Users

NO_DATA = 3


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

    def upgrade(self, peer: int) -> None:
        self.grid.stop([peer])
        self.grid.start(self.grid.new, [peer])
        self.loads.advance()
        say(f"n{peer} is upgraded")

    def crash(self, peer: int) -> None:
        """Kills a peer, and starts its program again once the others have taken over."""
        self.grid.stop([peer], signal.SIGKILL)
        self.check_at((peer + 1) % len(self.grid.peers))
        self.entries.check(self.grid)
        self.grid.start(self.grid.programs[peer], [peer])
        self.loads.advance()
        say(f"n{peer} is back from kill -9")

    def check_at(self, peer: int) -> None:
        """Checks that a peer serves what the others have stored."""
        assert self.grid.run(self.grid.old, "get", "text", "key1", peer=peer) == "naïve"

    def before(self) -> None:
        say("the released grid is under load")

    def with_one_upgraded(self) -> None:
        try:
            self.grid.run(
                self.grid.new, "user", "create", "ann", "--grant", "admin", "--password-stdin", stdin=PASSWORD
            )
        except CommandError as refusal:
            say(f"a user is refused: {refusal}")
        else:
            raise AssertionError("a user was created beside released peers, which would not enforce it")

    def with_two_upgraded(self) -> None:
        """The first release has nothing to check here."""

    def start_without_data(self) -> None:
        self.grid.spawn(self.grid.new, NO_DATA, "--no-data")
        self.grid.await_log(NO_DATA, "upgrade and start all members")

    def with_all_upgraded(self) -> None:
        self.grid.await_log(NO_DATA, f"n{NO_DATA} is ready")
        say("the peer without data has waited for the upgrade, and joined")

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

    def with_one_upgraded(self) -> None:
        definitions.check_refused(self.grid, upgraded=0, released=2)
        self.features.try_all(0)
        self.features.try_all(2)
        self.sql.launch("planned_in_mid_upgrade", self.grid.new, 0)
        self.save("in mid-upgrade by a new peer", 0)

    def with_two_upgraded(self) -> None:
        definitions.check_refused(self.grid, upgraded=0, released=2)
        self.features.try_all(1)
        self.save("in mid-upgrade by an old peer", 2)

    def with_all_upgraded(self) -> None:
        super().with_all_upgraded()
        definitions.check_accepted(self.grid, 0)
        self.features.require_all(2)

    def verify(self) -> None:
        super().verify()
        self.check_at(0)

    def restore(self) -> None:
        for saved in self.saved:
            saved.restore_backup()
            saved.restore_savepoint(planned_again=True)
            saved.restore_savepoint(planned_again=False)


def rolling(grid: Grid) -> None:
    """Peer by peer. The grid has users if the release has them."""
    with grid:
        grid.start(grid.old, grid.peers)
        run = Upgrade(grid) if grid.release.is_first else FullUpgrade(grid, Users(grid))
        run.before()
        run.upgrade(0)
        run.with_one_upgraded()
        # Old peers then lead the partitions that the new one has written.
        run.crash(0)
        run.upgrade(1)
        run.with_two_upgraded()
        # The old program then replays a log that new leaders have written.
        run.crash(2)
        run.start_without_data()
        run.upgrade(2)
        run.with_all_upgraded()
        run.repartition()
        run.verify()
        programs.check_command(grid)
    run.restore()


def all_at_once(grid: Grid) -> None:
    """The whole grid stops while its clients keep trying, and the new program starts on all data directories."""
    with grid:
        grid.start(grid.old, grid.peers)
        run = Upgrade(grid) if grid.release.is_first else FullUpgrade(grid)
        grid.stop([0], signal.SIGKILL)
        grid.stop([1, 2])
        say("the released grid is killed in part, and otherwise stopped")
        grid.start(grid.new, grid.peers)
        run.loads.advance()
        run.verify()
        programs.check_examples(grid)


def going_back(grid: Grid) -> None:
    """A peer that goes back after a new format is in use must stop the manual's loop, which would lose the quorum."""
    if grid.release.is_first:
        say("this release cannot open a converted data directory")
        return

    def check_refused() -> None:
        assert "format version" in grid.run(grid.new, "members", peer=0)

    with grid:
        grid.start(grid.new, grid.peers)
        grid.run(grid.new, "sql", "-e", "CREATE TABLE t (id INT PRIMARY KEY)")
        grid.stop([2])
        grid.spawn(grid.old, 2)
        eventually(check_refused)
        try:
            grid.run(grid.old, "members", "--wait", 3, peer=0)
        except CommandError as refusal:
            say(f"the grid is not whole: {refusal}")
        else:
            raise AssertionError("members --wait has passed although a peer is refused")
        grid.stop([2], signal.SIGKILL)
        grid.start(grid.new, [2])


def main() -> None:
    parts = {"all-at-once": all_at_once, "rolling": rolling, "going-back": going_back}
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
