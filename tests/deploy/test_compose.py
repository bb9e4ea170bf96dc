"""Runs the services of the compose file, and monitors them with the files in deploy/monitoring."""

import json
import shutil
import signal
import unittest
import urllib.parse
import urllib.request
from pathlib import Path
from typing import Any

from hosts import DEPLOY, TIMEOUT, Host, run, set_names, start_network, stop, until, volume

MONITORING = DEPLOY / "monitoring"
PEERS = ("n1", "n2", "n3")


class Compose(unittest.TestCase):
    def setUp(self) -> None:
        start_network()
        rendered = run("docker-compose", "-f", DEPLOY / "docker/compose.yaml", "config", "--format", "json")
        self.services = json.loads(rendered)["services"]
        self.hosts = {name: self.host(name) for name in self.services}
        set_names({name: self.hosts[name].address for name in PEERS})

    def host(self, name: str) -> Host:
        service = self.services[name]
        mounts = [(volume(at["source"]), at["target"], "read_only" in at) for at in service["volumes"]]
        host = Host(name, [*mounts, *((volume(f"{name}-tmp"), path, False) for path in service["tmpfs"])])
        host.env.update(service.get("environment", {}))
        return host

    def is_healthy(self, name: str) -> bool:
        return self.hosts[name].attempt(*self.services[name]["healthcheck"]["test"][1:]).returncode == 0

    def test_three_peers_form_a_grid_that_prometheus_monitors(self) -> None:
        certificates = []
        for _ in range(2):
            self.hosts["certificates"].run(*self.services["certificates"]["entrypoint"])
            certificates.append({path.name: path.read_text() for path in volume("tls").iterdir()})
        self.assertEqual(certificates[0], certificates[1], "a second `up` must keep the certificates")
        self.assertNotIn("ca.key", certificates[0])

        peers = {name: self.hosts[name].start(["keystead", *self.services[name]["command"]]) for name in PEERS}
        for process in peers.values():
            self.addCleanup(stop, process, signal.SIGKILL)
        until("healthy peers", lambda: all(map(self.is_healthy, PEERS)))
        n1 = self.hosts["n1"]
        self.assertEqual(len(json.loads(n1.run("keystead", "members", "--wait", str(TIMEOUT), "--json"))), 3)
        n1.run("keystead", "user", "create", "admin", "--grant", "admin", "--password-stdin", stdin="a long password")
        n1.run("keystead", "user", "create", "prometheus", "--grant", "read", "--no-password")
        n1.run("keystead", "pipeline", "run", "bench", "--detach", "--args", '{"events": 20000, "users": 100}')

        self.start_prometheus(n1.run("keystead", "token", "create", "prometheus"))
        until("two scrapes of each peer", lambda: len(self.query("rate(keystead_commands_total[1m])")) == 3)
        dashboard = json.loads((MONITORING / "dashboard.json").read_text())
        for target in (target for panel in dashboard["panels"] for target in panel.get("targets", [])):
            query = target["expr"].replace("$job", "keystead").replace("$instance", ".*")
            # These peers have no memory limit.
            query = query.replace("$__rate_interval", "1m").removesuffix(" > 0")
            self.await_data(query)
        self.assertEqual(self.query('ALERTS{alertstate="firing"}'), [])

        self.assertEqual(stop(peers["n3"], signal.SIGTERM), 0)
        for alert in ("KeysteadPeerDown", "KeysteadUnderReplicated"):
            self.await_data(f'ALERTS{{alertname="{alert}"}}')
        rules = [rule for group in self.get("rules")["groups"] for rule in group["rules"]]
        self.assertEqual([rule["name"] for rule in rules if rule["health"] != "ok"], [])

    def await_data(self, query: str) -> None:
        until(f"data for {query}", lambda: self.query(query))

    def start_prometheus(self, token: str) -> None:
        directory = volume("prometheus")
        for path in (MONITORING / "prometheus.yml", MONITORING / "alerts.yml", volume("tls") / "ca.crt"):
            shutil.copyfile(path, directory / path.name)
        (directory / "keystead.token").write_text(token)
        program = Path(shutil.which("prometheus") or "prometheus").resolve()
        self.prometheus = Host("prometheus", [(directory, "/p", False), (program, "/usr/local/bin/prometheus", True)])
        process = self.prometheus.start(["prometheus", "--config.file=/p/prometheus.yml", "--storage.tsdb.path=/p/db"])
        self.addCleanup(stop, process, signal.SIGKILL)
        until("Prometheus", lambda: self.prometheus.attempt("curl", "-f", "localhost:9090/-/ready").returncode == 0)

    def get(self, path: str) -> Any:
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"http://{self.prometheus.address}:9090/api/v1/{path}", timeout=TIMEOUT) as response:
            return json.load(response)["data"]

    def query(self, expression: str) -> list[Any]:
        return list(self.get(f"query?query={urllib.parse.quote(expression)}")["result"])


class Alerts(unittest.TestCase):
    def test_the_rules_pass_their_unit_tests(self) -> None:
        self.assertIn("SUCCESS", run("promtool", "check", "rules", "--lint-fatal", MONITORING / "alerts.yml"))
        self.assertIn("SUCCESS", run("promtool", "test", "rules", MONITORING / "alerts.test.yml"))
