"""The workers of peers without data take the calls of stateless functions."""

import sys
from pathlib import Path

import function_probes as probes
import pytest
from peers import TIMEOUT, Peers, eventually, wait_for_rows, workers

import keystead
from keystead import Client


def calls(grid: Client) -> dict[str, int]:
    return {worker.peer: worker.calls for worker in workers(grid, "function_probes") if worker.version}


def test_they_take_stateless_calls_and_lose_none_when_they_die(tmp_path: Path) -> None:
    options = ("--worker-python", sys.executable)
    with Peers(tmp_path, options=options) as peers, keystead.connect(peers.endpoints, timeout=TIMEOUT) as grid:
        peers.command("deploy", probes.__file__)
        grid.sql("""CREATE TABLE t (id INT PRIMARY KEY, v INT);
            CREATE MATERIALIZED VIEW v AS SELECT id, twice(v) AS w FROM t""")
        rows = []

        def write() -> None:
            rows.append((len(rows), 2 * (len(rows) % 10)))
            grid.sql(f"INSERT INTO t VALUES ({rows[-1][0]}, {rows[-1][0] % 10})")
            wait_for_rows(grid, "SELECT * FROM v", rows)

        peers.options = ("--no-data",)
        peers.add()
        peers.options += options
        helper = peers.add()
        eventually(lambda: write() or calls(grid).get(f"n{helper}"))
        with pytest.raises(keystead.TaskError, match=r"(?s)bad luck.*function_probes.py"):
            grid.sql("SELECT twice(13)").fetchall()

        before = calls(grid)[f"n{helper}"]
        assert grid.sql("SELECT add_up(v) FROM t").fetchall() == [(sum(w for _, w in rows) // 2,)]
        assert calls(grid)[f"n{helper}"] == before

        peers.kill(helper)
        for _ in range(4):
            write()
