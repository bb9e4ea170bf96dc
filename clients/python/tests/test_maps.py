"""Maps and tasks."""

import json
import math
from dataclasses import asdict, dataclass
from datetime import timedelta
from typing import Any

import pytest
from peers import PARTITIONS, Peers, eventually

import keystead
from keystead import ABSENT, BYTES, INT, JSON, MSGPACK, PRESENT, TEXT, Client, Codec, HasRevision, HasValue
from keystead._routes import slot_of


@pytest.mark.parametrize(
    ("keys", "values", "key", "value"),
    [
        (TEXT, TEXT, "é\n", "ü\0"),
        (BYTES, BYTES, b"\xff\0", b""),
        (INT, INT, -(2**63), 2**63 - 1),
        (INT, JSON, 0, {"a": [1, None, 2.5, "é"]}),
        (TEXT, MSGPACK, "k", {1: b"\xff", "a": None}),
    ],
)
def test_entries_round_trip(
    grid: Client, name: str, keys: Codec[Any], values: Codec[Any], key: Any, value: Any
) -> None:
    revision = grid.create_map(name, keys, values).put(key, value)
    opened = grid.map(name)
    assert opened[key] == value and key in opened and list(opened) == [key]
    assert opened.entry(key) == keystead.Entry(key, value, revision, None)
    assert eventually(lambda: opened.entry(key, local=True)).value == value
    del opened[key]
    assert (opened.get(key), opened.get(key, 7), opened.delete(key), key in opened) == (None, 7, False, False)
    with pytest.raises(KeyError):
        opened[key]


def test_the_command_line_reads_the_same_keys_and_values(grid: Client, peers: Peers, name: str) -> None:
    grid.create_map(name, INT, INT)[-7] = -300
    assert peers.command("scan", name).splitlines()[0] == "-7\t-300"
    for key in ["foo", "a{tag}b", "{}x{y}", "a}b{c", "é"]:
        assert json.loads(peers.command("explain", key, "--json"))["slot"] == slot_of(key.encode())


def test_a_converted_codec_stores_a_class(grid: Client, name: str) -> None:
    @dataclass
    class Order:
        pieces: int

    orders = grid.create_map(name, TEXT, JSON.convert(encode=asdict, decode=lambda fields: Order(**fields)))
    orders["a"] = Order(2)
    assert (orders["a"], grid.map(name)["a"]) == (Order(2), {"pieces": 2})
    grid.map(name)["a"] = {"other": 1}
    with pytest.raises(keystead.ConflictError, match="KS2012"):
        orders["a"]


def test_conditions(grid: Client, name: str) -> None:
    orders = grid.create_map(name, TEXT, TEXT)
    with pytest.raises(keystead.ConditionFailedError) as failed:
        orders.put("a", "x", when=PRESENT)
    assert failed.value.current is None
    first = orders.put("a", "open", when=ABSENT)
    second = orders.put("a", "paid", when=HasRevision(first))
    for wrong in (ABSENT, HasRevision(first), HasValue("open")):
        with pytest.raises(keystead.ConditionFailedError) as failed:
            orders.put("a", "x", when=wrong)
        assert failed.value.current == keystead.Entry("a", "paid", second, None)
        with pytest.raises(keystead.ConditionFailedError):
            orders.delete("a", when=wrong)
    assert orders.delete("a", when=HasValue("paid"))


def test_a_transaction_is_all_or_nothing(grid: Client, name: str) -> None:
    carts = grid.create_map(name, TEXT, INT)
    carts.transact(when={"{7}a": ABSENT}, put={"{7}a": 1, "{7}b": 2})
    with pytest.raises(keystead.ConditionFailedError) as failed:
        carts.transact(when={"{7}a": HasValue(1), "{7}b": ABSENT}, put={"{7}c": 3})
    assert failed.value.key == "{7}b"
    carts.transact(when={"{7}b": PRESENT}, delete=["{7}a"])
    with pytest.raises(keystead.InvalidRequestError, match="KS1006"):
        carts.transact(put={"{7}d": 1, "{8}d": 1})
    assert list(carts) == ["{7}b"]


def test_times_to_live(grid: Client, name: str) -> None:
    cache = grid.create_map(name, TEXT, TEXT, ttl=timedelta(hours=1))
    cache.put("default", "x")
    cache.put("longer", "x", ttl=7200)
    cache.put("kept", "x", ttl=math.inf)
    expiry = {entry.key: entry.expires_ms for entry in cache.scan()}
    assert expiry["kept"] is None and expiry["longer"] - expiry["default"] >= 3_600_000
    assert cache.touch("kept", 0.0001) and not cache.touch("missing")
    eventually(lambda: "kept" not in cache)


@pytest.mark.parametrize("replicated", [False, True])
def test_many_entries(grid: Client, name: str, replicated: bool) -> None:
    numbers = grid.create_map(name, TEXT, INT, replicated=replicated)
    # More than one request holds, in every partition.
    entries = {f"k{number}": number for number in range(1200 * PARTITIONS)}
    numbers.put_many(entries)
    numbers.put_many([])
    assert list(numbers.get_many(["missing", *entries]).items()) == list(entries.items())
    scanned = [(entry.key, entry.value) for entry in numbers.scan(page_size=700)]
    assert sorted(scanned) == sorted(entries.items())
    assert sorted(entry.value for entry in numbers.scan("k479")) == [479, *range(4790, 4800)]
    assert (numbers.size(), numbers.clear(), numbers.size()) == (len(entries), len(entries), 0)


def test_large_values_are_split_into_requests(grid: Client, name: str) -> None:
    blobs = grid.create_map(name, INT, BYTES)
    entries = {number: bytes([number]) * 300_000 for number in range(20)}
    blobs.put_many(entries)
    assert blobs.get_many(entries) == entries


def test_creating_and_dropping(grid: Client, name: str) -> None:
    full = grid.create_map(name, TEXT, TEXT, max_entries=1, replicated=True)
    full["a"] = "x"
    with pytest.raises(keystead.ExhaustedError, match="KS2030"):
        full["b"] = "x"
    assert name in grid.maps() and grid.create_map(name, TEXT, TEXT)["a"] == "x"
    with pytest.raises(keystead.ConflictError, match="KS2004"):
        grid.create_map(name, TEXT, INT)
    with pytest.raises(keystead.InvalidRequestError, match="utf8 keys and utf8 values"):
        grid.map(name, TEXT, JSON)
    assert (grid.drop_map(name), grid.drop_map(name), name in grid.maps()) == (True, False, False)
    with pytest.raises(keystead.NotFoundError):
        grid.map(name)
    with pytest.raises(keystead.NotFoundError) as failed:
        eventually(lambda: full.get("a") and False)
    assert failed.value.code == "KS2001" and name in failed.value.cause and failed.value.remedy
    grid.create_map(name, TEXT, INT)["a"] = 65
    with pytest.raises(keystead.ConflictError, match="is i64, not utf8"):
        full["a"]


def test_wrong_arguments_are_refused(grid: Client, name: str) -> None:
    numbers: Any = grid.create_map(name, TEXT, INT)
    numbers["top"] = 2**63 - 1
    for call, code in [
        (lambda: numbers.put(1, 1), "KS1004"),
        (lambda: numbers.put("a", "1"), "KS1004"),
        (lambda: numbers.put("a", True), "KS1004"),
        (lambda: numbers.put("a", 2**63), "KS1004"),
        (lambda: numbers.put("a", 1, ttl=0), "KS1001"),
        (lambda: numbers.put("a", 1, ttl=math.nan), "KS1001"),
        (lambda: numbers.put("a", 1, when=5), "KS1001"),
        (lambda: numbers.put("k" * 70_000, 1), "KS1003"),
        (lambda: numbers.put("k" * 20_000_000, 1), "KS1003"),
        (lambda: numbers.increment("top"), "KS1005"),
        (lambda: numbers.transact(), "KS1001"),
        (lambda: grid.create_map("no spaces", TEXT, TEXT), "KS1002"),
        (lambda: grid.create_map("m", JSON, TEXT), "KS1001"),
        (lambda: grid.with_timeout(0), "KS1007"),
    ]:
        with pytest.raises(keystead.InvalidRequestError, match=code):
            call()
    assert list(numbers) == ["top"]


def test_tasks_broadcasts_and_scatters(grid: Client, name: str) -> None:
    grid.create_map(name, TEXT, MSGPACK)
    sale = {"map": name, "time_s": 1_000_000, "amount": 5, "bucket_s": 60, "buckets": 10}
    assert grid.task("rolling-total", "a", sale) == {"total": 5}
    assert grid.task("rolling-total", b"a", sale, codec=MSGPACK) == {"total": 10}
    with pytest.raises(keystead.TaskError, match="KS4006"):
        grid.task("rolling-total", "a", sale | {"time_s": 0})
    with pytest.raises(keystead.NotFoundError, match="KS2002"):
        grid.task("missing", "a")

    texts = grid.create_map(f"{name}-texts", INT, TEXT)
    texts.put_many(dict.fromkeys(range(50), "the rain the"))
    counts = grid.broadcast("count-entries", {"map": texts.name})
    assert list(counts) == list(range(PARTITIONS)) and sum(count["entries"] for count in counts.values()) == 50
    assert grid.scatter("word-count", {"map": texts.name})["top"] == [["the", 100], ["rain", 50]]
    with pytest.raises(keystead.NotFoundError, match="KS2001"):
        grid.broadcast("count-entries", {"map": "missing"})
    with pytest.raises(keystead.KeysteadError, match="missing"):
        grid.scatter("word-count", {"map": "missing"})
