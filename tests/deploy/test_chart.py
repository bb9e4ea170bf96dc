"""Installs the Helm chart, and restarts, updates and scales its grid."""

import json
import os
import re
import subprocess
import threading
import unittest
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from cluster import CORE, NAMESPACE, Cluster
from hosts import BINARY, DEPLOY, TIMEOUT, Host, run, start_network, until

CHART = DEPLOY / "helm/keystead"
REQUIRED = {"image.repository": "keystead", "tls.secretName": "keystead-tls", "admin.secretName": "keystead-admin"}
SERVICE = f"keystead.{NAMESPACE}.svc"
NO_DATA = "keystead-no-data"
NO_DATA_SERVICE = f"{NO_DATA}.{NAMESPACE}.svc"
DOMAIN = f"keystead-peers.{NAMESPACE}.svc.cluster.local"
PASSWORD = 'a password with $ and " in it'
APP = """
import os, keystead

@keystead.task
def {name}(ctx: keystead.TaskContext) -> str:
    return os.environ.get("POD", "deployed")
"""


def settings(values: dict[str, str]) -> list[str]:
    return [f"--set={key}={value}" for key, value in values.items()]


class Values(unittest.TestCase):
    def test_missing_and_wrong_values_are_named(self) -> None:
        run("helm", "lint", "--strict", CHART, *settings(REQUIRED))
        wrong = {**dict.fromkeys(REQUIRED, ""), "replicas": "-1", "replicaCount": "3", "otlpEndpoint": "host:4317"}
        for key, value in wrong.items():
            command = ["helm", "template", str(CHART), *settings({**REQUIRED, key: value})]
            done = subprocess.run(command, capture_output=True, text=True, check=False)
            self.assertNotEqual(done.returncode, 0, key)
            self.assertIn(key, done.stderr)

    def test_wrong_workers_are_named(self) -> None:
        worker = {"name": "bank", "image": "bank:1", "file": "/bank.py"}
        for values, version, named in [
            (worker, "1.28.0", "Kubernetes 1.29"),
            ({**worker, "name": "My_Bank"}, "1.29.0", "workers/0/name"),
            ({**worker, "command": ["java"]}, "1.29.0", "workers/0"),
            ({"name": "bank", "image": "bank:1"}, "1.29.0", "command"),
        ]:
            options = [f"--set-json=workers={json.dumps([values])}", f"--kube-version={version}"]
            with self.assertRaisesRegex(AssertionError, f"(?s)Error: .*{named}"):
                run("helm", "template", CHART, *settings(REQUIRED), *options)

    def test_wrong_values_of_peers_without_data_are_named(self) -> None:
        for key, value, named in [
            ("replicas", "-1", "noData/replicas"),
            ("autoscaling.minReplicas", "11", "minReplicas exceeds"),
            ("resources.requests.cpu", "null", "needs noData.resources.requests.cpu"),
        ]:
            values = {**REQUIRED, "noData.autoscaling.enabled": "true", f"noData.{key}": value}
            with self.assertRaisesRegex(AssertionError, f"(?s)Error: .*{named}"):
                run("helm", "template", CHART, *settings(values))

    def test_long_releases_get_short_and_distinct_names(self) -> None:
        options = settings({**REQUIRED, "noData.replicas": "1"})
        rendered = "".join(run("helm", "template", f"keystead-{'x' * 42}{end}", CHART, *options) for end in "ab")
        names = re.findall(r"^kind: StatefulSet\nmetadata:\n  name: (.+)", rendered, re.MULTILINE)
        self.assertEqual(len(set(names)), 4)
        # The controller adds 11 characters in a label, which may have 63.
        self.assertLessEqual(max(map(len, names)), 52)


class Grid(unittest.TestCase):
    def setUp(self) -> None:
        start_network()
        self.cluster = Cluster()
        self.addCleanup(self.cluster.close)
        certs = self.cluster.volume("certs")
        run(BINARY, "cert", "ca", "--dir", certs)
        hosts = [f"--host={host}" for host in (f"*.{DOMAIN}", SERVICE, NO_DATA_SERVICE)]
        run(BINARY, "cert", "peer", "tls", "--dir", certs, *hosts)
        files = [f"--from-file={certs / name}" for name in ("ca.crt", "tls.crt", "tls.key")]
        run("kubectl", "create", "secret", "generic", "keystead-tls", *files)
        run("kubectl", "create", "secret", "generic", "keystead-admin", f"--from-literal=password={PASSWORD}")
        os.chmod(certs / "ca.crt", 0o644)
        self.client = Host("client", [(certs / "ca.crt", "/ca.crt", True)])
        self.client.env.update(KEYSTEAD_TLS_CA="/ca.crt", KEYSTEAD_ENDPOINT=f"{SERVICE}:7401")
        self.count = 0

    def keystead(self, *arguments: str, **env: str) -> str:
        return self.client.run("keystead", *arguments, "--timeout", "120", **env)

    def members(self) -> dict[str, str]:
        """The members' ids by name, once all are up and have caught up."""
        listed = json.loads(self.keystead("members", "--wait", str(TIMEOUT), "--json"))
        self.assertEqual({member["state"] for member in listed}, {"alive"})
        return {member["name"]: member["id"] for member in listed}

    def settle(self, replicas: int, group: str = "keystead") -> None:
        def is_settled() -> bool:
            found = self.cluster.api("GET", f"/apis/apps/v1/namespaces/{NAMESPACE}/statefulsets/{group}")
            status = found["status"]
            counts = {status.get(key, 0) for key in ("replicas", "readyReplicas", "updatedReplicas")}
            return bool(status.get("observedGeneration") == found["metadata"]["generation"]) and counts == {replicas}

        until(f"{replicas} ready and updated pods", is_settled)
        if replicas:
            service = f"{group}.{NAMESPACE}.svc"
            until("the Service", lambda: self.client.attempt("getent", "hosts", service).returncode == 0)

    def upgrade(self, replicas: int, *options: str) -> None:
        run("helm", "upgrade", "keystead", CHART, "--reuse-values", f"--set=replicas={replicas}", *options)
        self.settle(replicas)

    @contextmanager
    def counting(self) -> Iterator[None]:
        """Increments a counter meanwhile. Every increment must succeed and count once."""
        done = threading.Event()
        seeds = ",".join(f"keystead-{at}.{DOMAIN}:7401" for at in range(3))

        def count() -> None:
            while not done.wait(1):
                self.count += 1
                self.assertEqual(self.keystead("incr", "counters", "c", KEYSTEAD_ENDPOINT=seeds), str(self.count))

        with ThreadPoolExecutor() as pool:
            counter = pool.submit(count)
            try:
                yield
            finally:
                done.set()
            counter.result()

    def worker_versions(self) -> list[int | None]:
        return [worker["version"] for worker in json.loads(self.keystead("app", "list", "--json"))["workers"]]

    def drained(self) -> set[str]:
        return {name for name, pod in self.cluster.pods.items() if "holds nothing" in pod.host.log.read_text()}

    def test_a_grid_keeps_its_data_through_restarts_updates_and_scaling(self) -> None:
        values = {**REQUIRED, "partitions": "6", "redis": "true", "postgres": "true"}
        run("helm", "install", "keystead", CHART, *settings(values), f"--timeout={TIMEOUT}s")
        self.settle(3)
        first = self.cluster.pods["keystead-0"]
        self.assertTrue(first.passes("startupProbe") and first.passes("livenessProbe"))
        self.assertIn("keystead-2", first.host.run("keystead", "members"))
        self.assertNotEqual(self.client.attempt("keystead", "members").returncode, 0, "a login is needed")
        token = self.keystead("token", "create", "admin", KEYSTEAD_USER="admin", KEYSTEAD_PASSWORD=PASSWORD)
        self.client.env["KEYSTEAD_TOKEN"] = token
        self.client.run("curl", "--fail", "--cacert", "/ca.crt", f"https://{SERVICE}:7481/login")
        for key in range(20):
            self.keystead("put", "orders", str(key), f"order {key}")
        founders = self.members()
        self.assertEqual(len(founders), 3)

        with self.counting():
            self.evict_one_at_a_time()
            self.upgrade(3, "--set=logFormat=text")
            self.assertEqual((self.members(), self.drained()), (founders, set()), "a restart must not drain")

            self.upgrade(5)
            five = self.members()
            self.assertEqual(len(five), 5)
            run("kubectl", "scale", "statefulset/keystead", "--replicas=3")
            self.settle(3)
            self.assertEqual((self.members(), self.drained()), (founders, {"keystead-3", "keystead-4"}))

            self.upgrade(4, "--force-conflicts")
            self.assertNotEqual(self.members()["keystead-3"], five["keystead-3"], "it joins as a new peer")
        self.assertEqual([pod.restarts for name, pod in self.cluster.pods.items() if "admin" not in name], [0] * 5)

        four = self.members()
        self.upgrade(0)
        self.upgrade(4)
        self.assertEqual(self.members(), four, "scaling to 0 must only stop the grid")
        survivor = self.cluster.pods["keystead-0"]
        self.upgrade(1)
        self.assertIs(self.cluster.pods["keystead-0"], survivor, "scaling must not restart the other peers")
        self.assertEqual(self.members(), {"keystead-0": founders["keystead-0"]})

        run("helm", "uninstall", "keystead")
        until("the pods to stop", lambda: not self.cluster.api("GET", f"{CORE}/pods")["items"])
        run("helm", "install", "keystead", CHART, *settings(values), f"--timeout={TIMEOUT}s")
        self.settle(3)
        self.assertEqual(len(self.members()), 3)
        for key in range(20):
            self.assertEqual(self.keystead("get", "orders", str(key)), f"order {key}")
        self.assertEqual(self.keystead("get", "counters", "c"), str(self.count))
        self.run_workers(token)

    def run_workers(self, token: str) -> None:
        files = [f"--from-literal={name}.py={APP.format(name=name)}" for name in ("one", "two", "three")]
        run("kubectl", "create", "configmap", "apps", *files)
        run("kubectl", "create", "secret", "generic", "login", f"--from-literal=token={token}")
        mounts = [{"name": "apps", "mountPath": "/app", "readOnly": True}]
        env = [{"name": "POD", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}]
        shared = {"image": "apps:1", "env": env, "volumeMounts": mounts, "resources": {"limits": {"memory": "1Gi"}}}
        program = {"command": ["python3", "-m", "keystead.worker"], "args": ["/app/two.py", "--only-endpoint"]}
        values = {
            "workers": [
                {"name": "one", "file": "/app/one.py", **shared},
                {"name": "two", "tokenSecretName": "login", **program, **shared},
            ],
            "workerPython": "python3",
            "workerMemory": "512MiB",
            "extraVolumes": [{"name": "apps", "configMap": {"name": "apps"}}],
            "extraVolumeMounts": mounts,
        }
        self.upgrade(3, *(f"--set-json={key}={json.dumps(value)}" for key, value in values.items()))
        first = self.cluster.pods["keystead-0"]
        first.host.run("keystead", "deploy", "/app/three.py")
        until("three workers on each peer", lambda: self.worker_versions() == [1] * 9)
        for task, answer in (("one", "keystead-"), ("two", "keystead-"), ("three", "deployed")):
            self.assertIn(answer, self.keystead("task", task, "--key", "k"))
        self.assertEqual(first.sidecars["worker-two"].run("ls", "/etc/keystead/tls"), "ca.crt")

    def evict_one_at_a_time(self) -> None:
        def evict(name: str) -> int:
            eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
            return int(self.cluster.api("POST", f"{CORE}/pods/{name}/eviction", eviction)["code"])

        evicted = self.cluster.pods["keystead-1"]
        until("an eviction", lambda: evict("keystead-1") == 201)
        self.assertEqual(evict("keystead-2"), 429, "the disruption budget allows only one")
        until("a new pod", lambda: self.cluster.pods["keystead-1"] is not evicted)
        self.settle(3)

    def test_peers_without_data_come_and_go_and_no_partition_moves(self) -> None:
        run("kubectl", "create", "configmap", "apps", f"--from-literal=one.py={APP.format(name='one')}")
        values = {
            "partitions": 6,
            "workerPython": "python3",
            "extraVolumes": [{"name": "apps", "configMap": {"name": "apps"}}],
            "extraVolumeMounts": [{"name": "apps", "mountPath": "/app", "readOnly": True}],
        }
        options = [f"--set-json={key}={json.dumps(value)}" for key, value in values.items()]
        run("helm", "install", "keystead", CHART, *settings(REQUIRED), *options, f"--timeout={TIMEOUT}s")
        self.settle(3)
        token = self.keystead("token", "create", "admin", KEYSTEAD_USER="admin", KEYSTEAD_PASSWORD=PASSWORD)
        self.client.env["KEYSTEAD_TOKEN"] = token
        founders = self.members()
        self.assertEqual(len(founders), 3)
        pods = {name: self.cluster.pods[name] for name in founders}
        pods["keystead-0"].host.run("keystead", "deploy", "/app/one.py")
        self.keystead("sql", "-e", "CREATE TABLE t (n INT PRIMARY KEY)")
        placed = self.placement()
        group = [f"{NO_DATA}-{at}" for at in range(2)]

        with self.counting():
            self.upgrade(3, "--set=noData.replicas=2")
            self.settle(2, NO_DATA)
            self.await_members_without_data(group)
            for owner in ("statefulset", "poddisruptionbudget", "service"):
                self.assertEqual(self.selected(f"{owner}/keystead"), set(founders), owner)
            self.assertEqual(self.selected(f"service/{NO_DATA}"), set(group))
            for rows, host in enumerate([NO_DATA_SERVICE, *(f"{name}.{DOMAIN}" for name in group)], 1):
                script = f"INSERT INTO t VALUES ({rows}); SELECT COUNT(*) FROM t"
                answer = self.keystead("sql", "--format", "csv", "-e", script, KEYSTEAD_ENDPOINT=f"{host}:7401")
                self.assertEqual(answer.splitlines()[-1], str(rows))
                curl = ["curl", "--fail", "--cacert", "/ca.crt", "--oauth2-bearer", token]
                self.assertIn("keystead-2", self.client.run(*curl, f"https://{host}:7481/api/v1/members"))
            until("a worker on each peer", lambda: self.worker_versions() == [1] * 5)
            self.assertEqual(self.placement(), placed)

            # No autoscaler runs here, so this does what it would.
            self.upgrade(3, "--set=noData.autoscaling.enabled=true")
            target = run("kubectl", "get", f"hpa/{NO_DATA}", "--output=jsonpath={.spec.scaleTargetRef.name}")
            run("kubectl", "scale", f"statefulset/{target}", "--replicas=1")
            self.upgrade(3)
            self.settle(1, NO_DATA)
            self.await_members_without_data(group[:1])

            self.upgrade(3, "--set=noData.replicas=0,noData.autoscaling.enabled=false")
            self.await_members_without_data([])
        self.assertEqual((self.members(), self.placement()), (founders, placed))
        self.assertEqual({name: self.cluster.pods[name] for name in founders}, pods, "no other pod may be replaced")
        self.assertEqual([self.cluster.pods[name].restarts for name in (*founders, *group)], [0] * 5)

    def placement(self) -> dict[int, set[tuple[str, str]]]:
        """Each partition's replicas. One that moves gets a new id."""
        return {
            partition["id"]: {(replica["name"], str(replica["replica"])) for replica in partition["replicas"]}
            for partition in json.loads(self.keystead("partitions", "--json"))
        }

    def await_members_without_data(self, names: list[str]) -> None:
        def listed() -> list[tuple[str, str]]:
            members = json.loads(self.keystead("members", "--json"))
            return sorted((member["name"], member["state"]) for member in members if member.get("no_data"))

        until(f"the members without data to be {names}", lambda: listed() == [(name, "alive") for name in names])

    def selected(self, owner: str) -> set[str]:
        """The names of the pods that an object's selector matches."""
        selector = json.loads(run("kubectl", "get", owner, "--output=json"))["spec"]["selector"]
        labels = ",".join(f"{key}={value}" for key, value in selector.get("matchLabels", selector).items())
        return set(run("kubectl", "get", "pods", "-l", labels, "--output=jsonpath={.items[*].metadata.name}").split())
