"""The examples of SQL functions give exact results through faults."""

import os
import re
import runpy
import signal
import sys
import threading
from collections import defaultdict
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta
from decimal import Decimal
from pathlib import Path
from random import Random

import pytest
from peers import TIMEOUT, Peers, eventually, processes, wait_for_rows, wait_for_version

import keystead
from keystead import Client

pytestmark = pytest.mark.slow

REPOSITORY = Path(__file__).parents[3]


@pytest.fixture
def hosts(tmp_path: Path) -> Iterator[Peers]:
    with Peers(tmp_path, options=("--worker-python", sys.executable)) as peers:
        yield peers


@pytest.fixture
def grid(hosts: Peers, monkeypatch: pytest.MonkeyPatch) -> Iterator[Client]:
    monkeypatch.setattr(keystead, "connect", lambda connect=keystead.connect: connect(hosts.endpoints, timeout=TIMEOUT))
    with keystead.connect() as grid:
        yield grid


def push_through_faults(
    hosts: Peers, grid: Client, file: Path, table: str, row_at: Callable[[int], dict]
) -> list[dict]:
    """Returns the rows. Each fault hits the busiest worker or its peer, and calls must continue after it."""
    rows, stop = [], threading.Event()

    def push() -> None:
        with grid.table(table).pusher("test") as pusher:
            while not stop.wait(0.05):
                for _ in range(20):
                    rows.append(row_at(len(rows)))
                    pusher.send(rows[-1])
                pusher.flush()

    def calls() -> dict[str, int]:
        return {worker.peer: worker.calls - worker.failures for worker in grid.apps.list().workers}

    def wait_for_calls() -> str:
        before = calls()
        eventually(lambda: load.done() or any(n > before.get(peer, n) + 10 for peer, n in calls().items()), 0.2)
        return max((count - before.get(peer, count), peer) for peer, count in calls().items())[1]

    with ThreadPoolExecutor() as pool:
        load = pool.submit(push)
        try:
            [pid] = processes(hosts.directory / wait_for_calls())
            os.kill(int(pid), signal.SIGKILL)
            wait_for_version(grid, file.stem, 1)
            hosts.kill(int(wait_for_calls()[1:]))
            wait_for_calls()
            hosts.add()
            wait_for_version(grid, file.stem, 1)
            (hosts.directory / file.name).write_text(f"{file.read_text()}# Version 2.\n")
            hosts.command("deploy", str(hosts.directory / file.name))
            wait_for_version(grid, file.stem, 2)
            wait_for_calls()
        finally:
            stop.set()
        load.result()
    return rows


def test_the_fraud_rule(hosts: Peers, grid: Client, capsys: pytest.CaptureFixture[str]) -> None:
    file, random, start = REPOSITORY / "examples/python/fraud.py", Random(1), datetime(2025, 1, 2)
    hosts.command("deploy", str(file))
    runpy.run_path(str(file), run_name="__main__")
    assert "anna" in capsys.readouterr().out

    def charge(number: int) -> dict:
        time = start + timedelta(seconds=number ^ 3)  # Out of order, within the watermark's delay.
        return {"card": f"c{random.randrange(30)}", "amount": random.choice(["0.25", "20", "500"]), "ts": str(time)}

    charges = push_through_faults(hosts, grid, file, "charges", charge)
    with grid.table("charges").pusher("test") as pusher:
        pusher.send(charge(10**7))
    expected, probed, expired = [("anna", Decimal("0.5"), 900, datetime(2025, 1, 1, 10, 0, 30))], {}, 0
    for time, card, amount in sorted((datetime.fromisoformat(it["ts"]), it["card"], it["amount"]) for it in charges):
        if amount == "0.25":
            probed[card] = time
        elif amount == "500" and card in probed:
            if time - probed.pop(card) <= timedelta(minutes=1):  # A row precedes a timer of its own time.
                expected.append((card, Decimal("0.25"), 500, time))
            else:
                expired += 1
    assert len(expected) > 10 and expired > 5
    wait_for_rows(grid, "SELECT * FROM alerts", expected)


def test_the_model(hosts: Peers, grid: Client, capsys: pytest.CaptureFixture[str]) -> None:
    file, random = REPOSITORY / "examples/python/scoring.py", Random(1)
    table, features = re.findall(r'(?s)"""(\s*CREATE .*?)"""', (REPOSITORY / "docs/TUTORIAL.md").read_text())
    grid.sql(f"{table}; {features}; INSERT INTO payments (card, device, amount) VALUES ('c0', 'd0', 5); FLUSH")
    hosts.command("deploy", str(file))
    model = runpy.run_path(str(file), run_name="__main__")["MODEL"]
    assert capsys.readouterr().out.startswith("c0: 0.")

    def payment(number: int) -> dict:
        # Cards fall idle, so that no later update repairs a wrong score.
        card = f"c{number // 5 + random.randrange(20)}"
        return {"card": card, "device": f"d{random.randrange(4)}", "amount": random.randrange(150)}

    cards = defaultdict(list, c0=[{"device": "d0", "amount": 5}])
    for row in push_through_faults(hosts, grid, file, "payments", payment):
        cards[row["card"]].append(row)
    inputs = [
        [sum(it["amount"] for it in rows), len(rows)] * 2 + [len({it["device"] for it in rows})]
        for rows in cards.values()
    ]
    scores = model.predict_proba(inputs)[:, 1].tolist()
    assert len(set(scores)) > 10
    wait_for_rows(grid, "SELECT * FROM scores", zip(cards, scores, strict=True))
