"""What a section measures with: its sizes, its child processes and its figures."""

import json
import math
import os
import re
import shlex
import shutil
import signal
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import IO, Any

from .results import ROOT, Failure, Result

Command = Sequence[object]
# Settings of the scripts that a section leaves at their defaults. All of Keystead's are removed too.
UNSET = {"ENGINES", "PARTITIONS", "KEYS", "FIGURES"}


@dataclass
class Run:
    binary: Path
    # The folder of keystead-nexmark and bench-elastic.
    tools: Path
    # The first of 100.
    port: int
    work: Path
    log: IO[str]
    result: Result

    def size(self, name: str, full: int, quick: int) -> int:
        """Chooses a size by the scale, and records it for the page's text."""
        value = quick if self.result.is_quick else full
        self.result.figures[name] = [value]
        return value

    def rounds(self) -> range:
        return range(self.size("runs", 3, 1))

    def add(self, name: str, value: float) -> None:
        if not 0 <= value < math.inf:
            raise Failure(f"'{name}' is {value}")
        self.result.figures.setdefault(name, []).append(float(value))
        print(f"{name}: {value:g}", file=self.log, flush=True)

    def need(self, *programs: str) -> None:
        if missing := [program for program in programs if not shutil.which(program)]:
            raise Failure(f"not installed: {', '.join(missing)}")

    def tool(self, package: str) -> Path:
        if not (self.tools / package).is_file():
            raise Failure(f"{package} is not built; run `cargo build --release -p {package}`")
        return self.tools / package

    def note_version(self, name: str, *command: object) -> None:
        """Records the first version number that the command prints."""
        found = re.search(r"\d+(\.\d+)+", self.output(command))
        if not found:
            raise Failure(f"{name} has not told its version")
        self.result.versions[name] = found[0]

    @contextmanager
    def started(
        self, command: Command, log: IO[str] | None = None, stop: int = signal.SIGKILL, **variables: object
    ) -> Iterator[subprocess.Popen[str]]:
        """Runs a process, and then ends it with its children. With `log` its output goes there, or else to a pipe."""
        words = [str(word) for word in command]
        print("$", shlex.join(words), file=self.log, flush=True)
        inherited = {
            name: value for name, value in os.environ.items() if name not in UNSET and not name.startswith("KEYSTEAD_")
        }
        # Scripts parse numbers, and Java formats them by the locale.
        variables |= {"TMPDIR": self.work, "LC_ALL": "C.UTF-8"}
        with subprocess.Popen(
            words,
            cwd=self.work,
            env=inherited | {name: str(value) for name, value in variables.items()},
            stdin=subprocess.DEVNULL if log else subprocess.PIPE,
            stdout=log or subprocess.PIPE,
            stderr=log or self.log,
            text=True,
            start_new_session=True,
        ) as process:
            try:
                yield process
            finally:
                with suppress(ProcessLookupError, subprocess.TimeoutExpired):
                    os.killpg(process.pid, stop)
                    process.wait(90)
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)

    def output(self, command: Command, statuses: Sequence[int] = (0,), **variables: object) -> str:
        """Runs a command to its end. If this program is interrupted, the command may first stop its servers."""
        with self.started(command, None, signal.SIGINT, **variables) as process:
            assert process.stdin and process.stdout
            process.stdin.close()
            lines = []
            for line in process.stdout:
                print(line, end="", file=self.log, flush=True)
                lines.append(line)
            if process.wait() not in statuses:
                program = Path(str(command[0]))
                name = program.relative_to(ROOT) if program.is_relative_to(ROOT) else program.name
                raise Failure(f"{name} ended with status {process.returncode}")
        return "".join(lines)

    def json_lines(self, command: Command) -> list[Any]:
        return [json.loads(line) for line in self.output(command).splitlines() if line.startswith("{")]

    def script(self, command: Command, prefix: str = "", **variables: object) -> None:
        """Runs a benchmark that writes its samples as benches/figure.sh does."""
        file = self.work / "figures.jsonl"
        file.write_text("")
        self.output(command, (0,), FIGURES=file, **variables)
        samples = [json.loads(line) for line in file.read_text().splitlines()]
        if not samples:
            raise Failure("the benchmark has given no figures")
        for sample in samples:
            self.add(prefix + sample["name"], sample["value"])


def memory_mib(process: subprocess.Popen[str], field: str = "VmRSS") -> float:
    found = re.search(rf"{field}:\s*(\d+)", Path(f"/proc/{process.pid}/status").read_text())
    if not found:
        raise Failure("a server has ended")
    return int(found[1]) / 1024
