"""The release's command and its Python examples against a grid of today's peers."""

import json
import re
import subprocess
import sys
from functools import partial
from pathlib import Path

from peers import PATIENCE, Grid, say
from python_load import package_folder

PRINT_SQL_ERROR = """
import keystead
try:
    keystead.connect().sql("SELECT 1").fetchall()
except keystead.KeysteadError as error:
    print(error)
"""


def check_command(grid: Grid) -> None:
    run = partial(grid.run, grid.old)

    def expect(expected: str, *arguments: object) -> None:
        output = run(*arguments)
        assert re.search(expected, output, re.DOTALL), f"{arguments} prints {output!r}, not {expected!r}"

    run("put", "carts", "42", "open")
    run("put", "carts", "42", "paid", "--if-value", "open")
    run("touch", "carts", "42", "--ttl", "1h")
    expect("^paid$", "delete", "carts", "42", "--previous")
    run("transact", "carts", "--check", "{7}:total=absent", "--put", "{7}:total=12", "--put", "{7}:items=mug")
    expect(r"^\{7}:items\s+mug\n\{7}:total\s+12$", "scan", "carts", "--prefix", "{7}")
    expect(r"\{7}:total.*12", "watch", "carts", "--snapshot", "--count", 2)
    expect(r"^2\b", "size", "carts")
    expect('"entries": ?2', "broadcast", "count-entries", "--payload", '{"map":"carts"}', "--json")
    run("clear", "carts")
    expect(r"^0\b", "size", "carts")
    run("drop", "carts")
    assert "carts" not in run("maps")

    run("create-map", "rates", "--replicated")
    revision = json.loads(run("put", "rates", "EUR", "1.08", "--json"))["revision"]
    expect("^1.08$", "get", "rates", "EUR", "--local", "--at-least", revision)
    sale = json.dumps({"map": "totals", "time_s": 1_700_000_000, "amount": 250, "bucket_s": 3600, "buckets": 168})
    for total in (250, 500):
        expect(f'"total": ?{total}', "task", "rolling-total", "--key", "customer-7", "--payload", sale)
    run("put", "articles", "1", "the rain falls on the roof")
    run("word-count", "articles", "--into", "words")
    expect(r"the\b.*2|2.*the\b", "top-k", "words", "--k", 1)

    expect("n0.*n1.*n2", "members")
    expect("n[012]", "partitions")
    expect("n[012]", "explain", "42")
    for command in (["rebalance", "status"], ["rebalance", "plan", "--add", "1"], ["jobs"]):
        json.loads(run(*command, "--json"))
    if not grid.release.is_first:
        run("import", "articles-copy", "-", stdin=run("export", "articles"))
        expect("^the rain falls on the roof$", "get", "articles-copy", "1")
        sales = grid.folder / "sales.csv"
        sales.write_text("key,time,amount\nanna,2025-03-01 12:00,12.50\nanna,2025-03-04 18:30,7.00\n")
        run("pipeline", "run", "rolling-total", sales)
        expect(r"^19\.5$", "get", "rolling-total", "anna")
        expect("report.*running", "pipeline", "list")
        expect("running", "pipeline", "show", "report")
    say("the old command works")


def python(grid: Grid, path: list[Path], *arguments: object) -> str:
    environment = grid.environment() | {"PYTHONPATH": ":".join(map(str, path))}
    command = [sys.executable, *map(str, arguments)]
    done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=3 * PATIENCE)
    assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
    return done.stdout.strip()


def check_examples(grid: Grid) -> None:
    """Needs a grid without users, because the gRPC examples cannot log in."""
    source, generated = grid.release.source, grid.folder / "generated"
    examples, protos = source / "examples/python", source / "grid-proto/proto"
    # As a regular package, the generated code takes precedence over the installed one.
    (generated / "keystead").mkdir(parents=True)
    (generated / "keystead/__init__.py").touch()
    outputs = [f"--python_out={generated}", f"--grpc_python_out={generated}"]
    python(grid, [], "-m", "grpc_tools.protoc", f"-I{protos}", *outputs, *protos.glob("keystead/v1/*.proto"))
    assert "keystead/v1/kv.proto" in python(grid, [], examples / "reflect.py", grid.address(0), generated / "binpb")
    walked = python(grid, [generated, examples], examples / "walk.py", grid.endpoints)
    say(f"the old walk.py: {walked}")

    if not grid.release.is_first:
        blocks = re.findall(r"^```python\n(.*?)^```", (source / "clients/python/README.md").read_text(), re.M | re.S)
        assert blocks
        blocks = [block.replace("keystead.connect()", f"keystead.connect(timeout={PATIENCE})") for block in blocks]
        with_sql = [block for block in blocks if "grid.sql(" in block]
        without_sql = [block for block in blocks if block not in with_sql]
        old_package = [package_folder(grid.release)]
        python(grid, old_package, "-c", "".join(without_sql))
        # The old package would miss warnings and row counts, so the changelog has it upgraded for SQL.
        refusal = python(grid, old_package, "-c", PRINT_SQL_ERROR)
        assert "KS1001" in refusal and "upgrade" in refusal, refusal
        python(grid, [], "-c", f"import keystead\ngrid = keystead.connect(timeout={PATIENCE})\n" + "".join(with_sql))
        say("the old Python examples work, those with SQL on today's package")
