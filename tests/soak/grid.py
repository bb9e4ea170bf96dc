"""The peers' processes, and the operator's commands."""

import os
import re
import secrets
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from journal import AbortError
from network import CLIENTS, TIED, Host

PARTITIONS = 6
# The longest that the grid may take for an operator's command, or to recover from a fault.
PATIENCE_SECONDS = 300
_PORTS = {"grpc": 1, "postgres": 2, "redis": 3, "http": 4, "source": 5}


class Peer:
    """`process` is None while the peer is meant to be down."""

    def __init__(self, number: int, folder: Path) -> None:
        self.name = f"n{number}"
        self.host = Host(number)
        self.data = folder / "data" / self.name
        self.log = folder / f"{self.name}.log"
        self.process: subprocess.Popen[bytes] | None = None

    def kill(self) -> None:
        process, self.process = self.process, None
        if process:
            process.kill()
            process.wait()


class Grid:
    """The first peer, the veteran, is never restarted, so that it shows leaks."""

    def __init__(self, binary: Path, folder: Path, port_base: int) -> None:
        self.folder = folder
        self.certificates = folder / "certs"
        self.ca = str(self.certificates / "ca.crt")
        self.ports = {name: port_base + offset for name, offset in _PORTS.items()}
        self.peers: list[Peer] = []
        self.passwords: dict[str, str] = {}
        self.tokens: dict[str, str] = {}
        self._binary = str(binary)
        self._created = 0

    @property
    def veteran(self) -> Peer:
        return self.peers[0]

    def endpoints(self) -> str:
        return ",".join(f"{peer.host.address}:{self.ports['grpc']}" for peer in self.peers)

    def found(self) -> None:
        self.command("cert", "ca", "--dir", str(self.certificates))
        for peer in [self.create_peer() for _ in range(3)]:
            self.start(peer)
        self.await_members()
        self.create_user("admin", "admin")

    def create_peer(self) -> Peer:
        self._created += 1
        peer = Peer(self._created, self.folder)
        self.certify(peer.name, peer.host.address)
        self.peers = [*self.peers, peer]
        return peer

    def forget(self, peer: Peer) -> None:
        self.peers = [other for other in self.peers if other is not peer]
        peer.kill()
        peer.host.close()

    def certify(self, name: str, address: str) -> None:
        self.command("cert", "peer", name, "--dir", str(self.certificates), "--host", address)

    def create_user(self, name: str, *grants: str) -> None:
        password = self.passwords[name] = secrets.token_hex(12)
        self.command("user", "create", name, *(f"--grant={each}" for each in grants), "--password-stdin", text=password)
        self.tokens[name] = self.command("token", "create", name).strip()

    def start(self, peer: Peer) -> None:
        address = peer.host.address
        options = {
            "name": peer.name,
            "data": peer.data,
            "seeds": self.endpoints(),
            "listen": f"{address}:{self.ports['grpc']}",
            **{name: f"{address}:{self.ports[name]}" for name in ("postgres", "redis", "http")},
            "tls-ca": self.ca,
            "tls-cert": self.certificates / f"{peer.name}.crt",
            "tls-key": self.certificates / f"{peer.name}.key",
            "allow-files": self.folder / "public",
            "allow-urls": f"postgresql://{CLIENTS}:{self.ports['source']}",
            "worker-python": sys.executable,
            # The smallest limit. At these rates, the log would take hours to reach the default.
            "log-limit": "128MiB",
        }
        if peer is self.veteran:
            options["partitions"] = PARTITIONS
        arguments = [f"--{name}={value}" for name, value in options.items()]
        with peer.log.open("a") as log:
            command = [*TIED, *peer.host.enter, self._binary, "start", *arguments]
            environment = {**os.environ, "TMPDIR": str(self.folder / "tmp")}
            # In a session of its own, the peer does not get the signal that interrupts the run.
            peer.process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=environment, start_new_session=True
            )

    def command(self, *arguments: str, text: str = "", check: bool = True) -> str:
        """Runs the command line with `text` as its input, as the admin once there is one."""
        environment = {**os.environ, "KEYSTEAD_TLS_CA": self.ca}
        if self.peers:
            environment["KEYSTEAD_ENDPOINT"] = self.endpoints()
        if "admin" in self.tokens:
            environment["KEYSTEAD_TOKEN"] = self.tokens["admin"]
        else:
            environment["KEYSTEAD_TLS_CERT"] = str(self.certificates / "n1.crt")
            environment["KEYSTEAD_TLS_KEY"] = str(self.certificates / "n1.key")
        command, name = [self._binary, *arguments], f"keystead {' '.join(arguments)}"
        if arguments[0] != "cert":
            command.append("--timeout=60")
        try:
            done = subprocess.run(
                command, input=text, capture_output=True, text=True, env=environment, timeout=PATIENCE_SECONDS + 30
            )
        except subprocess.TimeoutExpired as error:
            raise AbortError(f"{name} has not ended: {(error.stderr or b'')[-600:]!r}") from None
        if check and done.returncode != 0:
            raise AbortError(f"{name} failed: {done.stderr[-600:]}")
        return done.stdout

    def await_members(self) -> None:
        self.command("members", "--wait", str(PATIENCE_SECONDS))

    def exits(self) -> Iterator[str]:
        """The peers that have ended by themselves."""
        for peer in self.peers:
            process = peer.process
            if process and process.poll() is not None and peer.process is process:
                yield f"{peer.name} has exited with status {process.returncode}; see {peer.log}"

    def internal_errors(self) -> Iterator[str]:
        """The first panic or internal error in each peer's log."""
        for log in sorted(self.folder.glob("n*.log")):
            if found := re.search(r"^.*(panicked|KS9001).*$", log.read_text(errors="replace"), re.MULTILINE):
                yield f"{log.name} has: {found[0][:400]}"

    def close(self) -> None:
        for peer in self.peers:
            self.forget(peer)
