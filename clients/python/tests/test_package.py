"""The README's examples, the error classes, and living beside other code."""

import os
import pickle
import re
import subprocess
import sys
from pathlib import Path
from typing import get_type_hints

import pytest
from peers import TIMEOUT, Peers

import keystead
from keystead.errors import error_for

PACKAGE = Path(__file__).parents[1]
REPOSITORY = PACKAGE.parents[1]


def python(script: str, peers: Peers, **variables: str) -> str:
    environment = os.environ | {"KEYSTEAD_ENDPOINT": peers.endpoints} | variables
    done = subprocess.run([sys.executable, "-c", script], env=environment, capture_output=True, timeout=2 * TIMEOUT)
    assert done.returncode == 0, done.stderr.decode()
    return done.stdout.decode()


def test_the_readme_works(peers: Peers) -> None:
    blocks = re.findall(r"^```python\n(.*?)^```", (PACKAGE / "README.md").read_text(), flags=re.MULTILINE | re.DOTALL)
    script = "".join(blocks).replace(".connect()", f".connect(timeout={TIMEOUT})")
    assert len(blocks) == 10 and python(f"{script}print('done')", peers) == "done\n"


def test_each_documented_code_has_the_class_of_its_kind() -> None:
    classes = {
        "bad request": keystead.InvalidRequestError,
        "not found": keystead.NotFoundError,
        "conflict": keystead.ConflictError,
        "denied": keystead.DeniedError,
        "exhausted": keystead.ExhaustedError,
        "unavailable": keystead.UnavailableError,
        "deadline exceeded": keystead.DeadlineExceededError,
        "outcome unknown": keystead.OutcomeUnknownError,
        "user code": keystead.TaskError,
    }
    rows = re.findall(r"^\| (KS\d+) \| \w+ \| ([a-z ]+) \|", (REPOSITORY / "docs/ERRORS.md").read_text(), re.MULTILINE)
    assert len(rows) > 50
    for code, kind in rows:
        error = pickle.loads(pickle.dumps(error_for(code, "cause", "remedy", "place")))
        assert isinstance(error, classes.get(kind, keystead.KeysteadError)), code
        assert str(error) == f"{code}: cause (place); remedy"


def test_generated_code_works_in_the_same_process(peers: Peers, tmp_path: Path) -> None:
    protos = REPOSITORY / "grid-proto/proto"
    files = [f"keystead/v1/{name}.proto" for name in ("common", "kv", "watch", "tasks", "cluster")]
    outputs = [f"--python_out={tmp_path}", f"--grpc_python_out={tmp_path}"]
    subprocess.run([sys.executable, "-m", "grpc_tools.protoc", f"-I{protos}", *outputs, *files], check=True)
    script = """
import grid, keystead
from keystead.v1 import kv_pb2
keystead.connect(timeout=120).create_map("both", keystead.TEXT, keystead.TEXT)["k"] = "v"
example = grid.Grid(__import__("os").environ["KEYSTEAD_ENDPOINT"].split(","))
print(example.ask(lambda stubs: stubs["kv"].Get, kv_pb2.GetRequest(map="both", key=b"k")).entry.value.data)
"""
    path = os.pathsep.join([str(tmp_path), str(REPOSITORY / "examples/python")])
    assert python(script, peers, PYTHONPATH=path, PYTHONDONTWRITEBYTECODE="1") == "b'v'\n"


def test_a_forked_child_cannot_use_its_parents_client(peers: Peers) -> None:
    script = """
import os, keystead
counters = keystead.connect(timeout=120).create_map("forked", keystead.TEXT, keystead.INT)
counters.increment("a")
if os.fork() == 0:
    try:
        counters.increment("a")
    except keystead.InvalidRequestError as error:
        print(error.cause, flush=True)
    os._exit(0)
os.wait()
print(counters.increment("a"))
"""
    assert python(script, peers) == "the client was created before this process was forked\n2\n"


@pytest.mark.parametrize("file", ["pooled.py", "pooled-2.py"])
def test_a_process_pool_finds_the_apps_functions(tmp_path: Path, file: str) -> None:
    (tmp_path / file).write_text("""
from concurrent.futures import ProcessPoolExecutor
import keystead

def square(n):
    return n * n

@keystead.task
def pooled(ctx):
    with ProcessPoolExecutor(1) as pool:
        return pool.submit(square, 3).result()
""")
    script = """
import pathlib, sys
from keystead.testing import Harness
from keystead.worker._loading import load
file = pathlib.Path(sys.argv[1])
print(Harness().run(load(file, file.parent).tasks["pooled"], "k"))
"""
    done = subprocess.run([sys.executable, "-c", script, tmp_path / file], capture_output=True, timeout=TIMEOUT)
    assert done.stdout == b"9\n", done.stderr.decode()


def test_a_closed_client_says_so(peers: Peers, name: str) -> None:
    with keystead.connect(peers.endpoints, timeout=TIMEOUT) as grid:
        texts = grid.create_map(name, keystead.TEXT, keystead.TEXT)
        watch = texts.watch()
    for call in (lambda: texts.put("a", "b"), lambda: next(watch)):
        with pytest.raises(keystead.InvalidRequestError, match="closed"):
            call()


@pytest.mark.parametrize("endpoints", ["", [], "127.0.0.1", "127.0.0.1:0", "http://u:secret@127.0.0.1:1", "::1:1"])
def test_malformed_endpoints_are_refused(endpoints: str) -> None:
    with pytest.raises(keystead.InvalidRequestError, match="HOST:PORT") as failed:
        keystead.connect(endpoints)
    assert "secret" not in str(failed.value)


def test_records_are_pickled_under_their_public_names() -> None:
    modules = {
        keystead.maps: "Entry HasRevision HasValue Presence",
        keystead.pipelines: "PipelineInfo Stage",
        keystead.sql: "Column Row",
        keystead.subscriptions: "Output",
        keystead.watches: "Change",
    }
    for module, names in modules.items():
        for name in names.split():
            kind = getattr(module, name)
            assert pickle.dumps(kind, 0).startswith(f"c{module.__name__}\n{name}\n".encode())
            get_type_hints(kind)  # Looks names up in that module.
