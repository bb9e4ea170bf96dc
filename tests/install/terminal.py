"""Runs `keystead dev` on a pseudo-terminal, as a user's first terminal would."""

import contextlib
import os
import pty
import re
import subprocess
import threading
import time
from collections.abc import Iterator, Sequence

WAIT_SECONDS = 180


class Terminal:
    def __init__(self, command: Sequence[str]) -> None:
        self._master, slave = pty.openpty()
        self.process = subprocess.Popen(command, stdin=slave, stdout=slave, stderr=slave)
        os.close(slave)
        self._output = b""
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()

    def _read(self) -> None:
        # Linux reports the end of a terminal's output as an error.
        with contextlib.suppress(OSError):
            while chunk := os.read(self._master, 1 << 16):
                self._output += chunk

    def text(self) -> str:
        """Everything shown so far, without escape sequences."""
        return re.sub(r"\x1b(\[[0-9;]*[A-Za-z]|[78])", "", self._output.decode(errors="replace"))

    def type(self, line: str) -> None:
        os.write(self._master, f"{line}\n".encode())

    def wait_for(self, pattern: str) -> None:
        deadline = time.monotonic() + WAIT_SECONDS
        while not re.search(pattern, self.text()):
            if self.process.poll() is not None or time.monotonic() > deadline:
                self._reader.join(1)
                raise SystemExit(f"FAILED: the terminal did not show {pattern!r}:\n{self.text()[-4000:]}")
            time.sleep(0.2)


@contextlib.contextmanager
def dev(command: Sequence[str]) -> Iterator[Terminal]:
    """Waits until the grid is up. At the end, `quit` must stop it cleanly."""
    terminal = Terminal(command)
    try:
        terminal.wait_for("console: http")
        yield terminal
        terminal.type("quit")
        assert terminal.process.wait(WAIT_SECONDS) == 0, terminal.text()[-4000:]
    finally:
        terminal.process.terminate()
        terminal.process.wait(WAIT_SECONDS)
