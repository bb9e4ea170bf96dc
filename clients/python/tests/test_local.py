"""Apps under `keystead sql --local`, and in the REST API."""

import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Any
from urllib.request import ProxyHandler, build_opener

from peers import BINARY, TIMEOUT, eventually, free_addresses, run

APP = """
import keystead

print("not a result")

@keystead.function
def {name}(n: int) -> int:
    return n * {factor}
"""


def local(directory: Path, *arguments: str, **variables: str) -> subprocess.CompletedProcess[str]:
    """Runs a query that needs two apps. This interpreter is the `python3` on the path."""
    for name, factor in (("twice", 2), ("thrice", 3)):
        (directory / f"{name}.py").write_text(APP.format(name=name, factor=factor))
    (temporary := directory / "tmp").mkdir(exist_ok=True)
    command = [BINARY, "sql", "--local", "--json", "-e", "SELECT twice(thrice(7)) AS n", *arguments]
    env = os.environ | {"PATH": str(Path(sys.executable).parent), "TMPDIR": str(temporary)} | variables
    done = subprocess.run(command, cwd=directory, env=env, capture_output=True, text=True, timeout=TIMEOUT)
    assert list(temporary.iterdir()) == []
    return done


def test_files_are_deployed_before_the_script(tmp_path: Path) -> None:
    done = local(tmp_path, "--deploy", "twice.py", "--deploy", "thrice.py")
    assert (done.returncode, done.stdout) == (0, '{"n":42}\n'), done.stderr


def test_a_failed_deployment_ends_the_command(tmp_path: Path) -> None:
    missing = local(tmp_path, "--deploy", "missing.py")
    assert missing.returncode != 0 and "missing.py" in missing.stdout + missing.stderr
    refused = local(tmp_path, "--deploy", "twice.py", KEYSTEAD_WORKER_PYTHON="")
    assert refused.returncode != 0 and "--worker-python" in refused.stdout + refused.stderr


def test_the_consoles_routes_answer_as_described(tmp_path: Path) -> None:
    address, http = free_addresses(2)

    def get(path: str) -> Any:
        with build_opener(ProxyHandler({})).open(f"http://{http}/api/v1/{path}", timeout=TIMEOUT) as answer:
            return json.load(answer)

    (file := tmp_path / "twice.py").write_text(APP.format(name="twice", factor=2))
    options = ["--listen", address, "--http", http, "--data", tmp_path / "data", "--worker-python", sys.executable]
    with subprocess.Popen([BINARY, "start", "--exit-with-parent", *options], stdin=subprocess.PIPE):
        run("members", "--wait", str(int(TIMEOUT)), "--endpoint", address)
        run("deploy", file, "--endpoint", address)
        eventually(lambda: "not a result" in get("apps/twice/logs")["workers"][0]["log"])
        assert get("apps/other/logs")["workers"] == []
        listed, schemas = get("apps"), get("openapi.json")["components"]["schemas"]
    [app], [worker] = listed["apps"], listed["workers"]
    [function], [version] = app["functions"], app["versions"]
    assert (function["kind"], function["parameters"]) == ("scalar", [{"name": "n", "sql_type": "BIGINT"}])
    assert worker["log"] == [], "only admins may read logs"
    for name, value in {"App": app, "AppWorker": worker, "AppFunction": function, "AppVersion": version}.items():
        assert value.keys() == schemas[name]["properties"].keys()
