"""Verifies the systemd unit, and runs its command on three hosts with the example configuration."""

import configparser
import json
import os
import shutil
import signal
import unittest

from hosts import BINARY, DEPLOY, IMAGE_USER, TIMEOUT, Host, run, set_names, start_network, stop, volume

UNIT = DEPLOY / "systemd/keystead.service"
NAMES = ("h1", "h2", "h3")


class Unit(unittest.TestCase):
    def setUp(self) -> None:
        start_network()
        unit = configparser.ConfigParser()
        unit.read(UNIT)
        self.service = unit["Service"]

    def host(self, name: str) -> Host:
        """A host on which only the unit's directories are writable."""
        etc = volume(f"{name}-etc")
        (etc / "tls").mkdir(exist_ok=True)
        example = (DEPLOY / "systemd/keystead.toml").read_text()
        (etc / "keystead.toml").write_text(example.replace('= "h1', f'= "{name}'))
        mounts = [
            (etc, "/etc/keystead", True),
            (volume(f"{name}-state"), f"/var/lib/{self.service['StateDirectory']}", False),
            (volume(f"{name}-logs"), f"/var/log/{self.service['LogsDirectory']}", False),
        ]
        host = Host(name, mounts)
        del host.env["KEYSTEAD_DATA"]
        return host

    def test_systemd_accepts_the_unit(self) -> None:
        scratch = [(volume(f"verify-{name}"), f"/{name}", False) for name in ("run", "tmp")]
        host = Host("verify", [(UNIT, "/keystead.service", True), *scratch])
        done = host.attempt("systemd-analyze", "verify", "/keystead.service")
        # It also comments on the system's own units, and only warns of unknown keys.
        self.assertEqual((done.returncode, [line for line in done.stderr.splitlines() if "keystead" in line]), (0, []))

    def test_three_hosts_form_a_grid_and_stop_cleanly(self) -> None:
        hosts = {name: self.host(name) for name in NAMES}
        set_names({name: host.address for name, host in hosts.items()})
        certs = volume("systemd-certs")
        run(BINARY, "cert", "ca", "--dir", certs)
        for name in NAMES:
            run(BINARY, "cert", "peer", name, "--dir", certs, "--host", name)
            for source, target in (("ca.crt", "ca.crt"), (f"{name}.crt", "peer.crt"), (f"{name}.key", "peer.key")):
                os.chown(shutil.copy(certs / source, volume(f"{name}-etc") / "tls" / target), IMAGE_USER, IMAGE_USER)
        peers = [host.start(self.service["ExecStart"].split()) for host in hosts.values()]
        for process in peers:
            self.addCleanup(stop, process, signal.SIGKILL)

        tls = "/etc/keystead/tls"
        login = [f"--tls-ca={tls}/ca.crt", f"--tls-cert={tls}/peer.crt", f"--tls-key={tls}/peer.key", "--timeout=120"]
        members = hosts["h1"].run("keystead", "members", "--wait", str(TIMEOUT), "--json", *login)
        self.assertEqual(sorted(member["name"] for member in json.loads(members)), list(NAMES))
        hosts["h1"].run("keystead", "user", "create", "ann", "--grant", "admin", "--no-password", *login)
        self.assertIn("ann", (volume("h1-logs") / "audit.log").read_text())
        self.assertEqual([stop(process, signal.SIGTERM) for process in peers], [0, 0, 0])
