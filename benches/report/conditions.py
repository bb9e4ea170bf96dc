"""Describes the binary and the machine."""

import hashlib
import os
import re
import socket
import statistics
import subprocess
import tempfile
import time
from pathlib import Path

from .results import ROOT, Build, Failure, Machine

SOURCES = ["src", "crates", "grid-proto", "histogram", "build.rs", "Cargo.toml", "Cargo.lock"]


def _output(*command: str | Path) -> str:
    return subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


def sha256(binary: Path) -> str:
    digest = hashlib.sha256()
    with binary.open("rb") as file:
        while block := file.read(1 << 20):
            digest.update(block)
    return digest.hexdigest()


def build(binary: Path, commit: str | None, command: str | None, is_quick: bool) -> Build:
    """A binary knows neither its commit nor its profile, so a full run asks for them unless they are evident."""
    if not commit and not is_quick:
        files = [ROOT / name for name in _output("git", "ls-files", "--", *SOURCES).splitlines()]
        has_edits = _output("git", "status", "--porcelain", "--", *SOURCES)
        if has_edits or any(file.stat().st_mtime > binary.stat().st_mtime for file in files):
            raise Failure("the sources are uncommitted or newer than the binary; name its commit with --commit")
    if not command:
        if binary.parent.name == "release":
            command = "cargo build --release"
        elif not is_quick:
            raise Failure("the binary is not in a folder `release`; give its build command with --built-with")
    return Build(
        version=_output(binary, "--version").split()[1],
        sha256=sha256(binary),
        commit=_output("git", "rev-parse", "--short=10", "--verify", f"{commit or 'HEAD'}^{{commit}}"),
        command=command or "unknown",
    )


def machine() -> Machine:
    cpus = Path("/proc/cpuinfo").read_text()
    model = re.search(r"^model name\s*: (.*)", cpus, re.M)
    return Machine(
        cpu=" ".join(re.sub(r"\((R|TM)\)", "", model[1]).split()) if model else os.uname().machine,
        cores=len(os.sched_getaffinity(0)),
        memory_gib=round(os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30),
        is_virtual=" hypervisor" in cpus,
        filesystem=_output("df", "--output=fstype", tempfile.gettempdir()).split()[-1],
    )


def refuse_used_ports(first: int, count: int) -> None:
    """A script would take a server that is already there for its own."""
    if not 1024 <= first <= 65_536 - count:
        raise Failure(f"--port must be from 1024 to {65_536 - count}")
    for port in range(first, first + count):
        try:
            socket.create_server(("127.0.0.1", port)).close()
        except OSError:
            raise Failure(f"port {port} is in use; choose {count} free ones with --port") from None


def sync_ms() -> float:
    """The median time to append 4 KiB in TMPDIR and sync it."""
    times = []
    with tempfile.TemporaryFile(buffering=0) as file:
        for _ in range(200):
            began = time.perf_counter()
            file.write(bytes(4096))
            os.fdatasync(file.fileno())
            times.append(time.perf_counter() - began)
    return statistics.median(times) * 1000


def busy_percent(seconds: float) -> float:
    """The share of all cores that other programs use while this one sleeps."""

    def ticks() -> list[int]:
        return [int(word) for word in Path("/proc/stat").read_text().split()[1:9]]

    before = ticks()
    time.sleep(seconds)
    spent = [now - then for now, then in zip(ticks(), before, strict=True)]
    idle, waiting = spent[3:5]
    return 100 * (1 - (idle + waiting) / sum(spent))
