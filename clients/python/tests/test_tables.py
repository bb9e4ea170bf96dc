"""Pushing rows to tables, and subscribing to them."""

from datetime import datetime, timedelta, timezone
from decimal import Decimal
from itertools import islice

import pytest
from peers import Proxy

import keystead
from keystead import Client


def test_rows_keep_their_types_and_are_written_once(grid: Client, name: str) -> None:
    grid.sql(f"CREATE TABLE {name} (n INT, price NUMERIC(20, 2), seen TIMESTAMP, raw BYTEA)")
    seen = datetime(2025, 1, 2, 3, tzinfo=timezone(timedelta(hours=2)))
    for _ in range(2):
        with grid.table(name).pusher("till", start=0) as pusher:
            pusher.send({"n": 1, "price": Decimal("123456789012345678.01"), "seen": seen, "raw": b"\xff"})
    expected = (1, Decimal("123456789012345678.01"), datetime(2025, 1, 2, 1), b"\xff")
    assert grid.sql(f"SELECT * FROM {name}").fetchall() == [expected]

    strict = grid.table(name).pusher("till")
    strict.send({"n": 2, "extra": True})
    with pytest.raises(keystead.KeysteadError, match="no column"):
        strict.flush()
    with grid.table(name).pusher("till", ignore_unknown=True) as lenient:
        lenient.send({"n": 2, "extra": True})
    assert lenient.committed() == 2


def test_a_subscription_resumes_after_a_cut_and_from_a_token(
    grid: Client, proxied: Client, proxy: Proxy, name: str
) -> None:
    grid.sql(f"CREATE TABLE {name} (k TEXT PRIMARY KEY, n INT); INSERT INTO {name} VALUES ('a', 1)")
    with proxied.table(name).subscribe() as changes:
        first, live = islice(changes, 2)
        assert (first.op, first.key, first.row, live.op) == ("upsert", "a", {"k": "a", "n": 1}, "live")
        assert changes.poll(0.1) == []
        proxy.cut()
        grid.sql(f"DELETE FROM {name}")
        removed = next(change for change in changes if change.op != "live")
        assert (removed.op, removed.row) == ("delete", {"k": "a", "n": None})
    assert list(changes) == []
    with grid.table(name).subscribe(token=live.token) as changes:
        assert next(change for change in changes if change.op != "live").op == "delete"
