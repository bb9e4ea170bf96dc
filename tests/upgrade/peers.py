"""Peers as child processes, and commands against them."""

import csv
import hashlib
import os
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

# Seconds. A request may take half as long as a change of the grid.
PATIENCE = 120
TIMEOUT = 60
BEGAN = time.monotonic()


class CommandError(Exception):
    """A command that exited with an error. The message is its standard error."""


def say(text: str) -> None:
    print(f"{time.monotonic() - BEGAN:4.0f} s  {text}", flush=True)


def eventually(check: Callable[[], object], passing: type[Exception] = AssertionError) -> None:
    """Repeats a check for as long as it raises `passing`."""
    give_up = time.monotonic() + PATIENCE
    while True:
        try:
            check()
            return
        except passing:
            if time.monotonic() > give_up:
                raise
        time.sleep(0.5)


def unquoted(table: str) -> list[str]:
    return [",".join(row) for row in csv.reader(table.splitlines())]


def checksums(folder: Path) -> dict[Path, bytes]:
    """Of every file but the directory's lock, which holds a process id."""
    files = (path for path in folder.rglob("*") if path.is_file() and path != folder / "lock")
    return {path: hashlib.sha256(path.read_bytes()).digest() for path in files}


@dataclass(frozen=True)
class Release:
    program: Path
    source: Path

    @property
    def is_first(self) -> bool:
        """Whether it is 0.1.0, which has no SQL, Redis, users or backups."""
        return not (self.source / "docs/SQL.md").exists()

    @property
    def has_tables(self) -> bool:
        """Whether it is 0.1.2 or later, with tables, transactions and workers."""
        return (self.source / "docs/TABLES.md").exists()


class Grid:
    """Peers that are numbered from 0. They share a working directory, at which relative paths in SQL start."""

    def __init__(self, folder: Path, release: Release, new: Path, first_port: int, size: int = 3) -> None:
        folder.mkdir()
        self.folder, self.release, self.old, self.new = folder, release, release.program, new
        self.first_port, self.peers = first_port, range(size)
        self.endpoints = ",".join(self.address(peer) for peer in self.peers)
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        self.programs: dict[int, Path] = {}
        self.log_starts: dict[int, int] = {}
        # Counts each peer's stops and completed starts, so it is odd while the peer may be down.
        self.transitions = [1] * size
        self.token: str | None = None
        # Variables for all peers and commands, such as those of TLS.
        self.variables: dict[str, str] = {}
        self.seeds = self.endpoints
        # Wrong refusals fail the run only at its end, so that they cannot hide a loss of data.
        self.faults: list[str] = []

    def __enter__(self) -> Grid:
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        try:
            if failure is None:
                self.check_peers()
        finally:
            for process in self.processes.values():
                process.kill()
                process.wait()

    @property
    def current(self) -> Path:
        """The program of the peers, which SQL needs as its client."""
        return self.programs[0]

    def address(self, peer: int) -> str:
        return f"127.0.0.1:{self.first_port + peer}"

    def redis_port(self, peer: int) -> int:
        return self.first_port + 4 + peer

    def postgres_port(self, peer: int) -> int:
        return self.first_port + 8 + peer

    def log(self, peer: int) -> str:
        return (self.folder / f"n{peer}.log").read_text(errors="replace")

    def spawn(self, program: Path, peer: int, *options: str) -> None:
        command = [str(program), "start", "--name", f"n{peer}", "--listen", self.address(peer), *options]
        command += ["--data", f"n{peer}", *(["--seeds", self.seeds] if self.seeds else [])]
        if not self.release.is_first:
            command += ["--redis", f"127.0.0.1:{self.redis_port(peer)}"]
            command += ["--postgres", f"127.0.0.1:{self.postgres_port(peer)}"]
        if program == self.new or self.release.has_tables:
            command += ["--worker-python", sys.executable]
        with (self.folder / f"n{peer}.log").open("ab") as log:
            self.log_starts[peer] = len(self.log(peer))
            self.processes[peer] = subprocess.Popen(
                command, cwd=self.folder, env=os.environ | self.variables, stdout=log, stderr=log
            )
        self.programs[peer] = program

    def start(self, program: Path, peers: Sequence[int], partitions: int = 8) -> None:
        for peer in peers:
            self.spawn(program, peer, "--partitions", str(partitions))
        self.await_ready(peers)

    def await_ready(self, peers: Sequence[int]) -> None:
        for peer in peers:
            # A released command tries to connect for only 5 s, whatever its options say.
            self.await_log(peer, f"n{peer} is ready")
            self.run(self.old, "members", "--wait", PATIENCE, peer=peer, timeout=PATIENCE)
            self.transitions[peer] += 1

    def refused_start(self, program: Path, peer: int, *options: str) -> str:
        """Starts a peer that must exit with an error and leave its directory unchanged. Returns its output."""
        before = checksums(self.folder / f"n{peer}")
        self.spawn(program, peer, *options)
        status = self.processes[peer].wait(PATIENCE)
        del self.processes[peer]
        output = self.log(peer)[self.log_starts[peer] :]
        assert status in (1, 2, 3), f"n{peer} ended with the status {status}: {output}"
        changed = {path for path, _ in before.items() ^ checksums(self.folder / f"n{peer}").items()}
        assert not changed, f"the refused start of n{peer} has changed {changed}"
        return output

    def await_listening(self, peer: int) -> None:
        def connect() -> None:
            self.check_peers()
            socket.create_connection(("127.0.0.1", self.first_port + peer)).close()

        eventually(connect, ConnectionRefusedError)

    def await_log(self, peer: int, words: str) -> None:
        """Waits until a peer has logged these words since its last start."""
        give_up = time.monotonic() + PATIENCE
        while words not in self.log(peer)[self.log_starts[peer] :]:
            self.check_peers()
            assert time.monotonic() < give_up, f"n{peer} has not said: {words}"
            time.sleep(0.2)

    def stop(self, peers: Sequence[int], how: signal.Signals = signal.SIGTERM) -> None:
        self.check_peers()
        for peer in peers:
            self.transitions[peer] += 1
            self.processes[peer].send_signal(how)
        for peer in peers:
            status = self.processes[peer].wait(PATIENCE)
            del self.processes[peer]
            assert status == 0 or how == signal.SIGKILL, f"n{peer} ended with the status {status}"

    def has_been_down(self, peers: Sequence[int], since: Sequence[int]) -> bool:
        """Whether one of these peers was down at or after the moment at which `transitions` was `since`."""
        return any(since[peer] % 2 == 1 or since[peer] != self.transitions[peer] for peer in peers)

    def check_peers(self) -> None:
        for peer, process in self.processes.items():
            assert process.poll() is None, f"n{peer} has ended by itself, with the status {process.returncode}"
            panics = [line for line in self.log(peer).splitlines() if "panicked" in line]
            assert not panics, f"n{peer}: {panics[0]}"

    def environment(self, login: dict[str, str] | None = None) -> dict[str, str]:
        if login is None:
            login = {"KEYSTEAD_TOKEN": self.token} if self.token else {}
        return {**os.environ, "KEYSTEAD_ENDPOINT": self.endpoints, **self.variables, **login}

    def run(
        self,
        program: Path,
        *arguments: object,
        peer: int | None = None,
        stdin: str = "",
        login: dict[str, str] | None = None,
        timeout: int = TIMEOUT,
    ) -> str:
        """Runs a command, as the admin unless `login` has other variables, and returns its output."""
        command = [str(program), *map(str, arguments), "--timeout", str(timeout)]
        if peer is not None:
            command += ["--endpoint", self.address(peer)]
        done = subprocess.run(
            command, input=stdin, env=self.environment(login), capture_output=True, text=True, timeout=3 * PATIENCE
        )
        if done.returncode != 0:
            error = CommandError(done.stderr.strip() or done.stdout.strip())
            assert done.returncode in (1, 2, 3), f"{command} ended with the status {done.returncode}: {error}"
            raise error
        return done.stdout.strip()

    def sql(self, program: Path, script: str, peer: int | None = None) -> list[str]:
        """The rows of a script's only result, with commas between their values."""
        return unquoted(self.run(program, "sql", "--format", "csv", "-e", script, peer=peer))[1:]
