"""Hosts as network namespaces on a bridge. They have no names, so they end with their processes."""

import os
import subprocess
import time

from journal import AbortError

# The address of the clients and of PostgreSQL, in the namespace that holds the bridge.
CLIENTS = "10.78.255.1"
# A prefix for commands. Their processes end with the thread that started them, however that ends.
TIED = ["setpriv", "--pdeathsig", "KILL"]
_NOBODY = "02:00:00:00:00:01"


def _ip(arguments: str, prefix: list[str] | None = None) -> str:
    command = [*(prefix or []), "ip", *arguments.split()]
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def create_bridge() -> None:
    if _ip("-oneline address show"):
        raise AbortError("this is not a new network namespace; start the soak with run.sh")
    _ip("link set dev lo up")
    # A bridge without an address of its own changes it when ports come and go.
    _ip("link add name bridge0 address 02:00:00:00:00:02 type bridge")
    _ip(f"address add {CLIENTS}/16 dev bridge0")
    _ip("link set dev bridge0 up")


class Host:
    """`enter` is the prefix for commands on the host."""

    def __init__(self, number: int) -> None:
        self.address = f"10.78.{number // 250}.{number % 250 + 1}"
        self._holder = subprocess.Popen([*TIED, "unshare", "--net", "sleep", "infinity"])
        namespace = f"/proc/{self._holder.pid}/ns/net"
        while os.readlink(namespace) == os.readlink("/proc/self/ns/net"):
            time.sleep(0.01)
        self.enter = ["nsenter", f"--net={namespace}"]
        _ip(f"link add name to{number} type veth peer name eth0 netns {self._holder.pid}")
        _ip(f"link set dev to{number} master bridge0 up")
        for arguments in (f"address add {self.address}/16 dev eth0", "link set dev eth0 up", "link set dev lo up"):
            _ip(arguments, self.enter)

    def drop_packets_to(self, address: str) -> None:
        """Sends them to a hardware address that nobody has, so that they vanish without an error."""
        _ip(f"neighbour replace {address} lladdr {_NOBODY} nud permanent dev eth0", self.enter)

    def deliver_packets_to(self, address: str) -> None:
        _ip(f"neighbour delete {address} dev eth0", self.enter)

    def close(self) -> None:
        self._holder.kill()
        self._holder.wait()
