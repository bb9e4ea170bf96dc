"""Uses the client, a task and a SQL function of an installed wheel. .ci/install runs it: python_client.py COMMAND."""

import subprocess
import sys

import deployed_app as app
from terminal import WAIT_SECONDS, dev

import keystead
from keystead.testing import Harness

QUERY = "SELECT domain_of('ann@Example.org') AS name"


def check(command: str) -> None:
    assert keystead.__file__.startswith(sys.prefix), keystead.__file__
    assert Harness().call(app.domain_of, "ann@Example.org") == "example.org"

    print("running a function under sql --local", flush=True)
    local = [command, "sql", "--local", "--json", "--deploy", app.__file__, "-e", QUERY]
    answer = subprocess.run(local, stdout=subprocess.PIPE, text=True, timeout=WAIT_SECONDS)
    assert (answer.returncode, answer.stdout) == (0, '{"name":"example.org"}\n'), answer

    print("using the client and workers under dev", flush=True)
    with dev([command, "dev", "--port", "7400"]), keystead.connect("127.0.0.1:7401", timeout=WAIT_SECONDS) as grid:
        visits = grid.create_map("visits", keystead.TEXT, keystead.INT)
        visits["ann"] = 41
        grid.apps.deploy(app.__file__)
        assert grid.task("visit", "ann") == 42
        assert visits["ann"] == 42
        assert list(grid.sql(QUERY)) == [("example.org",)]


if __name__ == "__main__":
    check(sys.argv[1])
