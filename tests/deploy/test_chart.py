"""Installs the Helm chart, and restarts, updates and scales its grid."""

import json
import os
import subprocess
import threading
import unittest
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from cluster import CORE, NAMESPACE, Cluster
from hosts import BINARY, DEPLOY, TIMEOUT, Host, run, start_network, until, volume

CHART = DEPLOY / "helm/keystead"
REQUIRED = {"image.repository": "keystead", "tls.secretName": "keystead-tls", "admin.secretName": "keystead-admin"}
SERVICE = f"keystead.{NAMESPACE}.svc"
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


class Grid(unittest.TestCase):
    def setUp(self) -> None:
        start_network()
        self.cluster = Cluster()
        self.addCleanup(self.cluster.close)
        certs = volume("certs")
        run(BINARY, "cert", "ca", "--dir", certs)
        run(BINARY, "cert", "peer", "tls", "--dir", certs, "--host", f"*.{DOMAIN}", "--host", SERVICE)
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

    def settle(self, replicas: int) -> None:
        def is_settled() -> bool:
            found = self.cluster.api("GET", f"/apis/apps/v1/namespaces/{NAMESPACE}/statefulsets/keystead")
            status = found["status"]
            counts = {status.get(key, 0) for key in ("replicas", "readyReplicas", "updatedReplicas")}
            return bool(status.get("observedGeneration") == found["metadata"]["generation"]) and counts == {replicas}

        until(f"{replicas} ready and updated pods", is_settled)
        if replicas:
            until("the Service", lambda: self.client.attempt("getent", "hosts", SERVICE).returncode == 0)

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

        def versions() -> list[int | None]:
            return [worker["version"] for worker in json.loads(self.keystead("app", "list", "--json"))["workers"]]

        until("three workers on each peer", lambda: versions() == [1] * 9)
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
