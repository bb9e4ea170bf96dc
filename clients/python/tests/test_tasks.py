"""Tasks in the harness and in workers that users run. The shared peers run no deployed code."""

import os
import socket
import threading
import zipfile
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass, is_dataclass
from datetime import datetime
from decimal import Decimal
from pathlib import Path
from types import SimpleNamespace

import msgpack
import probes
import pytest
from peers import TIMEOUT, Peers, Proxy, eventually, failure_of, free_addresses, worker_process

import keystead
from keystead import INT, JSON, MSGPACK, TEXT, Client, KeysteadError, TaskContext
from keystead import _pb as pb
from keystead._call_state import CallState
from keystead._calling import call_task
from keystead.testing import Harness
from keystead.worker import Worker

TASKS = [each for each in vars(probes).values() if isinstance(each, keystead.Task)]
ONE_TASK = "import keystead\n@keystead.task\ndef one(ctx): return 1\n"


@pytest.fixture(scope="class", params=["harness", "grid"])
def host(request: pytest.FixtureRequest) -> Iterator[SimpleNamespace]:
    """The same interface to both, so that the harness cannot drift from the peers."""
    place = Harness() if request.param == "harness" else request.getfixturevalue("grid")
    notes, numbers = place.create_map("notes", TEXT, JSON), place.create_map("numbers", INT, INT)
    place.create_map("rates", TEXT, INT, replicated=True)["rate"] = 10

    def run(task: keystead.Task, *arguments: object, **options: object) -> object:
        if isinstance(place, Harness):
            result = place.run(task, *arguments, **options)
            return asdict(result) if is_dataclass(result) else result
        return place.task(task.name, *arguments, **options)

    host = SimpleNamespace(run=run, notes=notes, numbers=numbers)
    if isinstance(place, Harness):
        yield host
        return
    with Worker(place, TASKS, app="probes"):
        yield host
    place.apps.remove("probes")
    for name in ("notes", "numbers", "rates"):
        place.drop_map(name)


class TestBothHosts:
    @pytest.mark.parametrize("codec", [JSON, MSGPACK])
    def test_the_payload_is_checked(self, host: SimpleNamespace, codec: keystead.Codec) -> None:
        basket = {"lines": [{"pieces": 2}], "prices": {"é": 1.5}}
        assert host.run(probes.echo, "a", basket, codec=codec) == basket | {"note": None}
        for line in ({"pieces": "2"}, {"pieces": 2.0}, {"pieces": True}, {"pieces": None}, {}):
            with pytest.raises(keystead.InvalidRequestError, match=r"KS4005.*lines\[0\]") as failed:
                host.run(probes.echo, "a", {"lines": [line]}, codec=codec)
            assert "pieces" in failed.value.cause

    def test_reads_see_the_calls_writes(self, host: SimpleNamespace) -> None:
        for number in (1, 2, 4, 5):
            host.notes[f"{{s}}{number}"] = number
        writes = [["delete", "{s}1"], ["__delitem__", "{s}2"], ["put", "{s}3", None]]
        reads = [["get", "{s}1", "gone"], ["__contains__", "{s}3"], ["scan", "{s}", 2], ["scan", "{s}5", None]]
        seen = host.run(probes.steps, "s", writes + reads)[3:]
        assert seen == ["gone", True, [["{s}3", None], ["{s}4", 4]], [["{s}5", 5]]]
        assert [key for key in host.notes if key.startswith("{s}")] == ["{s}3", "{s}4", "{s}5"]

    def test_another_slot_needs_a_further_key(self, host: SimpleNamespace) -> None:
        calls = [["put", "here", 1], ["put", "there", 2], ["scan", None, None]]
        with pytest.raises(keystead.TaskError, match="KS4004"):
            host.run(probes.steps, "here", calls)
        assert "here" not in host.notes
        assert host.run(probes.steps, "here", calls, further=[("notes", "there")])[2] == [["here", 1]]
        assert (host.notes["here"], host.notes["there"]) == (1, 2)

    def test_integer_keys_and_a_replicated_map(self, host: SimpleNamespace) -> None:
        assert eventually(lambda: host.run(probes.add, -7)) == 10
        assert host.run(probes.add, -7, 2) == host.numbers[-7] == 30

    def test_a_function_can_catch_errors(self, host: SimpleNamespace) -> None:
        host.notes["text"] = "no line"
        assert host.run(probes.caught, "text") == ["KS2001", "KS4004", "KS4004", "KS2012", "KS7004"]

    @pytest.mark.parametrize(
        ("how", "error"),
        [
            ("refuse", "closed.*come back tomorrow"),
            ("nan", "KS1004.*the result of fail"),
            ("large result", "^KS1003"),
            ("large writes", "^KS1003"),
            ("huge result", "KS1003"),
            ("huge key", "KS1003"),
            ("replicated", "^KS4004"),
        ],
    )
    def test_a_failure_writes_nothing(self, host: SimpleNamespace, how: str, error: str) -> None:
        with pytest.raises((KeysteadError, keystead.RefusalError), match=error):
            host.run(probes.fail, how, how)
        assert how not in host.notes


def test_carried_state_needs_no_read_and_writes_have_the_maps_schema() -> None:
    notes = pb.TaskMap(name="notes", key_codec=pb.KEY_CODEC_UTF8, value_codec=pb.VALUE_CODEC_MSGPACK, schema=3)
    stored = pb.TaskEntry(key=b"a", value=pb.Value(codec=pb.VALUE_CODEC_UTF8, data=b"old"))
    payload = pb.Payload(codec=pb.VALUE_CODEC_JSON, data=b'[["get", "a"], ["put", "{a}b", 1]]')
    call = pb.WorkerTask(key=b"a", payload=payload, maps=[notes], state=[pb.TaskEntries(map=notes, entries=[stored])])
    state = CallState(call, lambda request: pytest.fail(str(request)))
    effects = call_task(probes.steps, call, state)
    assert effects.result.data == b'["old",null]'
    assert [it.value for it in effects.writes] == [pb.Value(codec=pb.VALUE_CODEC_MSGPACK, schema=3, data=b"\x01")]
    with pytest.raises(KeysteadError, match="has ended"):
        state.scan("notes", b"", 1)


@dataclass
class Item:
    price: Decimal


def put_back(codec: pb.ValueCodec, hint: object, data: bytes) -> bytes:
    """What a task writes when it puts the value that it has read."""
    described = pb.TaskMap(name="m", key_codec=pb.KEY_CODEC_UTF8, value_codec=codec)
    stored = pb.TaskEntries(map=described, entries=[pb.TaskEntry(value=pb.Value(codec=codec, data=data))])
    state = CallState(call := pb.WorkerTask(key=b"a"), lambda _: stored)
    values = TaskContext(call, state).map("m", hint)
    values["a"] = values["a"]
    return state.changes()[0].value.data


def test_stored_json_keeps_its_form() -> None:
    for hint, data in [(Item, b'{"price":12.50}'), (dict[int, bytes], b'{"1":"YWJj"}'), (object, b"[0.5,true,null]")]:
        assert put_back(pb.VALUE_CODEC_JSON, hint, data) == data


def test_a_stored_timestamp_never_becomes_a_string() -> None:
    for time in (msgpack.Timestamp(1), msgpack.Timestamp(1, 1), msgpack.Timestamp(-1)):
        data = msgpack.packb({"at": [time]})
        assert put_back(pb.VALUE_CODEC_MSGPACK, object, data) == data
        for hint in (dict[str, list[datetime]], dict):
            with pytest.raises(keystead.ConflictError, match="timestamp"):
                put_back(pb.VALUE_CODEC_MSGPACK, hint, data)
    for hint, value in [(datetime, "2020-01-01T00:00:00+02:00"), (bytes, b"\xd6\xff")]:
        assert put_back(pb.VALUE_CODEC_MSGPACK, hint, msgpack.packb(value)) == msgpack.packb(value)


@pytest.mark.parametrize("value", [b"a", {"a": [bytearray(1)]}, {b"a": 1}, Item(Decimal("NaN")), Decimal("-Infinity")])
def test_what_json_lacks_is_not_stored(value: object) -> None:
    harness = Harness()
    harness.create_map("m", TEXT, JSON)
    with pytest.raises(keystead.InvalidRequestError, match="KS1004"):
        harness.run(keystead.task(lambda ctx: ctx.map("m").put("a", value), name="put"), "a")


def test_redis_strings_are_bytes_and_collections_are_refused(tmp_path: Path) -> None:
    @keystead.task
    def copy(ctx: TaskContext) -> None:
        strings = ctx.map("redis")
        strings[b"{a}copy"] = strings[ctx.key_bytes]
        assert ctx.map("redis", bytes).scan(b"a") == [(b"a", strings[b"a"])]

    def exchange(command: bytes, reply: bytes) -> None:
        redis.sendall(command + b"\r\n")
        assert replies.read(len(reply) + 2) == reply + b"\r\n"

    with Peers(tmp_path) as peers:
        [address] = free_addresses(1)
        peers.options = ("--redis", address)
        peers.kill(0)
        peers.start(0)
        with keystead.connect(peers.addresses[0], timeout=TIMEOUT) as grid, Worker(grid, [copy], app="copy"):
            grid.create_map("redis", keystead.BYTES, keystead.BYTES)
            with socket.create_connection(address.split(":"), TIMEOUT) as redis, redis.makefile("rb") as replies:
                for value in (b"\xff\x00\r\n", "é".encode(), b"12", b""):
                    bulk = b"$%d\r\n%b" % (len(value), value)
                    exchange(b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n" + bulk, b"+OK")
                    grid.task("copy", "a")
                    exchange(b"GET {a}copy", bulk)
                exchange(b"HSET {a}hash f v", b":1")
            with pytest.raises(keystead.TaskError, match="not a Redis string"):
                grid.task("copy", "{a}hash")


def test_a_stale_member_list_hides_no_peer(peers: Peers, name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("keystead.worker._remote.MEMBERS_SECONDS", 0.01)
    stale, hidden, asked = {peers.addresses[0]}, peers.addresses[2], []

    def call(address: str, method: str, *rest: object) -> object:
        reply = send(address, method, *rest)
        if method == "Cluster/Members":
            asked.append(address)
            if address in stale:
                return pb.MembersReply(members=[it for it in reply.members if it.address != hidden])
        return reply

    with keystead.connect(peers.addresses[0], timeout=TIMEOUT) as grid:
        send, grid._transport.channels.call = grid._transport.channels.call, call
        with Worker(grid, [probes.echo], app=name) as worker:
            eventually(lambda: hidden in asked or len(asked) > 500)
            link = worker._links[hidden]
            stale.update(peers.addresses)
            asked.clear()
            eventually(lambda: len(asked) > 2)
            assert link.is_serving and not link.closed.is_set()
        grid.apps.remove(name)


async def awaited(ctx: TaskContext) -> None: ...


@pytest.mark.parametrize(
    ("function", "error"),
    [
        (awaited, "async"),
        (lambda ctx: (yield), "generator"),
        (lambda: 1, "parameters"),
        (lambda ctx, *, payload: 1, "parameters"),
        ("name", "not a function"),
    ],
)
def test_an_unfit_function_is_refused(function: Callable, error: str) -> None:
    with pytest.raises(keystead.InvalidRequestError, match=error):
        keystead.task(function)


@pytest.mark.parametrize(
    ("source", "error"),
    [("", "no tasks"), (ONE_TASK * 2, "two tasks are named 'one'"), (ONE_TASK.replace("ctx", "c, p: 'Odd'"), "'Odd'")],
)
def test_an_unfit_file_is_refused(tmp_path: Path, source: str, error: str) -> None:
    (tmp_path / "json.py").write_text(source)
    with worker_process(tmp_path / "json.py", "--socket", tmp_path / "socket") as worker:
        assert error in failure_of(worker)


def test_a_wheel_stays_in_its_directory(tmp_path: Path) -> None:
    with zipfile.ZipFile(tmp_path / "a.whl", "w") as wheel:
        wheel.writestr("../outside.py", ONE_TASK)
    with worker_process(tmp_path / "a.whl", "--socket", tmp_path / "socket") as worker:
        assert "outside its directory" in failure_of(worker)
    assert not list(tmp_path.rglob("outside.py"))


def test_an_import_that_holds_the_interpreter_ends_with_the_peer(tmp_path: Path) -> None:
    (tmp_path / "a.py").write_text("import ctypes\nc = ctypes.PyDLL(None)\nc.write(2, b'.', 1)\nc.sleep(1000)")
    with worker_process(tmp_path / "a.py", "--socket", tmp_path / "socket") as worker:
        assert worker.stderr.read(1) == "."
        worker.stdin.close()
        worker.wait(TIMEOUT)


def test_a_peer_without_the_option_refuses_a_file(grid: Client) -> None:
    with pytest.raises(keystead.InvalidRequestError, match="--worker-python"):
        grid.apps.deploy(probes.__file__)
    assert grid.apps.list().apps == ()


def versions(grid: Client) -> list[int | None]:
    return [worker.version for worker in grid.apps.list().workers]


def test_workers_that_users_run(peers: Peers, grid: Client) -> None:
    def refusal() -> str:
        with pytest.raises(KeysteadError) as failed:
            grid.with_timeout(0.5).task("pid", "a")
        return failed.value.code

    arguments = [probes.__file__, "--endpoint", peers.addresses[1]]
    with worker_process(*arguments) as worker:
        eventually(lambda: versions(grid) == [1, 1, 1])
        assert grid.task("pid", "a") == worker.pid and grid.apps.list().apps[0].active_version is None
        with Worker(grid, TASKS, app="probes", version=2):
            assert grid.task("pid", "a") == os.getpid()
        assert grid.task("pid", "a") == worker.pid
        for app, error in [("other", "app probes has a task"), ("no good", "KS1002")]:
            with pytest.raises(keystead.InvalidRequestError, match=error):
                Worker(grid, TASKS, app=app).run()
        worker.terminate()
        assert worker.wait(TIMEOUT) == 0
    eventually(lambda: refusal() == "KS3020")
    eventually(lambda: "no_worker" in [finding.kind for finding in grid.cluster.doctor().findings])
    with worker_process(*arguments, "--only-endpoint", "--version", "3") as sidecar:
        eventually(lambda: versions(grid) == [None, 3, None])
        grid.apps.remove("probes")
        assert "KS2020" in failure_of(sidecar)


def test_a_worker_reconnects(grid: Client, proxy: Proxy, proxied: Client, caplog: pytest.LogCaptureFixture) -> None:
    with caplog.at_level("INFO", "keystead.worker"), Worker(proxied, TASKS, app="probes", only_endpoint=True):
        proxy.cut()
        eventually(lambda: caplog.text.count("serving app probes for peer n0") >= 2)
    grid.apps.remove("probes")
    eventually(lambda: "keystead-worker" not in [thread.name for thread in threading.enumerate()])


def test_a_named_affinity_puts_every_key_in_the_slot(grid: Client, name: str) -> None:
    @keystead.task
    def spread(ctx: TaskContext) -> list[tuple[str, int]]:
        ctx.map(name)["elsewhere"] = 1
        return ctx.map(name).scan()

    grid.create_map(name, TEXT, INT)
    payload = pb.Payload(codec=pb.VALUE_CODEC_JSON, data=b"null")
    request = pb.SubmitRequest(name="spread", key=b"a", payload=payload, options=pb.RequestOptions(affinity=b"b"))
    with Worker(grid, [spread], app=name):
        reply = grid._transport.write("Tasks/Submit", request, pb.SubmitReply, None)
    grid.apps.remove(name)
    assert reply.answer.data == b'[["elsewhere",1]]'


def test_a_call_that_loses_its_worker_is_repeated_but_not_forever(grid: Client, name: str) -> None:
    runs = []

    @keystead.task
    def crash(ctx: TaskContext, times: int) -> None:
        ctx.map(name)[ctx.key] = ctx.map(name).get(ctx.key, 0) + 1
        runs.append(ctx.key)
        if runs.count(ctx.key) <= times:
            for link in worker._links.values():
                link.stream.cancel()

    counts = grid.create_map(name, TEXT, INT)
    with Worker(grid, [crash], app=name) as worker:
        grid.task("crash", "once", 1)
        with pytest.raises(keystead.TaskError, match=r"KS4002.*3 times"):
            grid.task("crash", "always", 7)
        eventually(lambda: versions(grid) == [1, 1, 1])  # A hello in flight would undo the removal.
    grid.apps.remove(name)
    assert counts.get_many(["once", "always"]) == {"once": 1}


def test_slow_calls_with_further_keys_overlap(grid: Client, name: str) -> None:
    keys = "abcdefg"  # More than the peers' task threads.
    arrived = set()

    @keystead.task
    def meet(ctx: TaskContext) -> bool:
        arrived.add(ctx.key)
        return eventually(lambda: len(arrived) == len(keys))

    grid.create_map(name, TEXT, INT)
    with Worker(grid, [meet], app=name), ThreadPoolExecutor(len(keys)) as pool:
        assert all(pool.map(lambda key: grid.task("meet", key, further=[(name, key * 2)]), keys))
    grid.apps.remove(name)
