"""Transactions across maps and partitions."""

from concurrent.futures import ThreadPoolExecutor

import pytest

import keystead
from keystead import INT, JSON, TEXT, Client, Transaction


def test_concurrent_transfers_keep_the_sum(grid: Client, name: str) -> None:
    accounts, counts = grid.create_map(name, INT, INT), grid.create_map(f"{name}-counts", TEXT, INT)
    accounts.put_many(dict.fromkeys(range(6), 100))

    def transfer(number: int) -> int:
        def move(transaction: Transaction) -> None:
            for account, change in [(number % 6, -number), ((number * 5 + 1) % 6, number)]:
                transaction.put(accounts, account, transaction.get(accounts, account, 0) + change)
            transaction.increment(counts, "transfers")

        grid.atomically(move)
        return grid.atomically(lambda transaction: sum(transaction.get(accounts, each, 0) for each in range(6)))

    with ThreadPoolExecutor(4) as pool:
        assert set(pool.map(transfer, range(24))) == {600}
    assert counts["transfers"] == 24


def test_a_run_sees_its_writes_and_an_error_writes_nothing(grid: Client, name: str) -> None:
    notes = grid.create_map(name, TEXT, JSON)
    notes["a"] = [1]

    def fail(transaction: Transaction) -> None:
        transaction.put(notes, "b", {"x": None})
        transaction.delete(notes, "a")
        assert (transaction.get(notes, "a", 7), transaction.get(notes, "b")) == (7, {"x": None})
        raise ZeroDivisionError

    with pytest.raises(ZeroDivisionError):
        grid.atomically(fail)
    assert notes.get_many(["a", "b"]) == {"a": [1]}
    with pytest.raises(keystead.InvalidRequestError, match="KS1004"):
        grid.atomically(lambda run: (run.put(notes, "b", 1), run.increment(notes, "a")))
    assert "b" not in notes


def test_a_run_whose_reads_have_changed_is_repeated_even_if_it_fails(grid: Client, name: str) -> None:
    pair, seen = grid.create_map(name, TEXT, INT), []

    def compare(transaction: Transaction) -> None:
        first = transaction.get(pair, "a")
        if not seen:
            pair.put_many({"a": 1, "b": 1})
        seen.append((first, transaction.get(pair, "b")))
        assert first == seen[-1][1]

    grid.atomically(compare)
    assert seen == [(None, 1), (1, 1)]


def test_a_task_takes_further_keys(grid: Client, name: str) -> None:
    grid.create_map(name, TEXT, INT)
    with pytest.raises(keystead.NotFoundError, match="KS2002"):
        grid.task("no-such-task", "a", further=[(name, "b")])
    with pytest.raises(keystead.NotFoundError, match="KS2001"):
        grid.task("no-such-task", "a", further=[("no-such-map", "b")])


def test_a_snapshot_has_none_of_the_writes_made_while_it_is_read(grid: Client, name: str) -> None:
    texts = grid.create_map(name, TEXT, TEXT)
    before = {f"key {number}": "x" * 20_000 for number in range(300)}
    texts.put_many(before)
    entries = texts.scan_snapshot()
    first = next(entries)
    texts.clear()
    texts.put("later", "y")
    assert {entry.key: entry.value for entry in [first, *entries]} == before
