"""Savepoints and backups that are taken under load, and later restored on new grids."""

import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from entries import Entries
from load import Load
from peers import CommandError, Grid, say
from sql_load import SOURCES, SqlLoad, compare, job_results, sinks, statement


class Saved:
    """A savepoint of the job `report` and a backup, both taken through one peer with that peer's program."""

    def __init__(self, when: str, peer: int, sql: SqlLoad, loads: Sequence[Load], entries: Entries) -> None:
        self.when, self.sql, self.entries = when, sql, entries
        self.grid = grid = sql.grid
        self.program = grid.programs[peer]
        folder = Path(tempfile.mkdtemp(dir=grid.folder))
        grid.run(self.program, "savepoint", "create", "report", folder, peer=peer)
        (self.savepoint,) = folder.iterdir()
        self.published = sql.published(job_results(sql.orders, "report"))

        self.backup = folder / "backup"
        brackets = [load.bracket() for load in loads]
        grid.run(self.program, "backup", self.backup, peer=peer)
        self.checks = [close() for close in brackets if close]
        say(f"a savepoint and a backup are taken {when}")

    @property
    def needs_statement(self) -> bool:
        """A plan of 0.1.1 does not run without its statement."""
        return self.program == self.grid.old and not self.grid.release.has_tables

    @contextmanager
    def new_grid(self, partitions: int) -> Iterator[Grid]:
        folder = Path(tempfile.mkdtemp(dir=self.grid.folder)) / "restored"
        with Grid(folder, self.grid.release, self.grid.new, self.grid.first_port, size=1) as restored:
            self.sql.copy_input(restored)
            restored.start(restored.new, [0], partitions)
            yield restored

    def restore_backup(self) -> None:
        with self.new_grid(partitions=2) as restored:
            restored.run(self.program, "restore", self.backup)
            if self.needs_statement:
                self.sql.confirm_released_job(restored)
            self.entries.check(restored, same_revisions=False)
            for check in self.checks:
                check(restored)
        say(f"the backup taken {self.when} has the data, and its jobs and clients continue")

    def restore_savepoint(self, *, planned_again: bool) -> None:
        with self.new_grid(partitions=2) as restored:
            restored.sql(restored.new, SOURCES + sinks("report"))
            if planned_again:
                recovery = f"SET 'execution.state-recovery.path' = '{self.savepoint}';"
                restored.sql(restored.new, recovery + statement("report"))
            else:
                restored.run(self.program, "pipeline", "run", "--from-savepoint", self.savepoint)
            # A savepoint has no maps or files, so what the original had written by then may be missing.
            compare(restored, restored.new, job_results(self.sql.orders, "report"), self.published)
        plan = "today's" if planned_again else "its saved"
        say(f"the job continues from the savepoint taken {self.when}, with {plan} plan")

    def check_saved_plan_is_refused(self) -> None:
        with self.new_grid(partitions=2) as restored:
            restored.sql(restored.new, SOURCES + sinks("report"))
            try:
                restored.run(restored.new, "pipeline", "run", "--from-savepoint", self.savepoint, "--detach")
            except CommandError as refusal:
                assert "a plan of 0.1.1" in str(refusal), refusal
            else:
                raise AssertionError("a plan of 0.1.1 runs without its statement")
        say(f"the plan in the savepoint taken {self.when} is refused without its statement")
