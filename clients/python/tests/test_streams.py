"""Watches, pushing, subscribing and pipeline state."""

import json
from concurrent.futures import ThreadPoolExecutor
from itertools import islice

import pytest
from peers import TIMEOUT, Peers, eventually

import keystead
from keystead import INT, TEXT, Client, Pipeline


def test_a_watch_sees_each_kind_of_change(grid: Client, name: str) -> None:
    orders = grid.create_map(name, TEXT, TEXT)
    orders["a"] = "old"
    with orders.watch(key="a", snapshot=True) as watch, orders.watch(prefix="b") as others:
        orders["a"] = "new"
        del orders["a"]
        orders.put("a", "brief", ttl=0.01)
        orders["b1"] = "x"
        seen = [(change.kind, change.value) for change in islice(watch, 5)]
        assert seen == [("entry", "old"), ("put", "new"), ("deleted", None), ("put", "brief"), ("expired", None)]
        assert watch.is_live and watch.poll(0.05) == []
        assert [change.key for change in others.poll(TIMEOUT)] == ["b1"]


def test_a_watch_resumes_from_its_token(grid: Client, name: str) -> None:
    numbers = grid.create_map(name, INT, INT)
    with numbers.watch() as watch:
        numbers[-1] = 1
        assert [change.key for change in watch.poll(TIMEOUT)] == [-1]
    numbers.put_many({2: 2, 3: 3})
    with numbers.watch(token=watch.token) as resumed:
        assert sorted(change.key for change in islice(resumed, 2)) == [2, 3]
    other = grid.create_map(f"{name}-other", INT, INT)
    for wrong in (watch.token, "zz", "00ff"):
        with pytest.raises(keystead.InvalidRequestError, match="KS7002"):
            other.watch(token=wrong)


def test_a_token_does_not_skip_the_rest_of_a_batch(grid: Client, name: str) -> None:
    numbers = grid.create_map(name, TEXT, INT)
    with numbers.watch() as watch:
        numbers.put_many({"{x}a": 1, "{x}b": 2})
        next(watch)
    with numbers.watch(token=watch.token) as resumed:
        assert "{x}b" in [change.key for change in resumed.poll(TIMEOUT)]


def test_another_thread_can_end_a_watch(grid: Client, name: str) -> None:
    watch = grid.create_map(name, TEXT, TEXT).watch()
    with ThreadPoolExecutor() as pool:
        reading = pool.submit(list, watch)
        eventually(reading.running)
        watch.close()
        assert reading.result(TIMEOUT) == []


def test_events_are_pushed_and_read_to_the_end(grid: Client, tally: Pipeline) -> None:
    count = 5000  # More than one batch.
    pusher = tally.pusher("events", "p")
    for number in range(count):
        pusher.send({"key": f"k{number % 10}", "amount": 1})
    pusher.finish()
    assert pusher.committed() == count
    changes = tally.subscribe("changes", auto_acknowledge=True)
    totals = [output.value["total"] for output in changes if output.value["key"] == "k3"]
    assert totals == list(range(1, count // 10 + 1)) and changes.has_ended
    assert list(tally.subscribe("changes")) == []
    tally.wait(TIMEOUT)
    state = tally.state("totals")
    assert (state.get("k3"), state.get("missing"), state.get("missing", 0)) == (count // 10, None, 0)
    assert sorted(state.scan(page_size=3)) == [(f"k{key}", count // 10) for key in range(10)]
    assert {stage.uid: stage.events_in for stage in tally.stages()}["totals"] == count
    assert [info.status for info in grid.pipelines() if info.name == tally.name] == ["finished"]


def test_a_subscription_token_is_exact_and_the_command_line_takes_it(peers: Peers, tally: Pipeline) -> None:
    with tally.pusher("events", "p") as pusher:
        for _ in range(10):
            pusher.send({"key": "a", "amount": 1})
    with tally.subscribe("changes") as changes:
        early = changes.token
        assert [output.value["total"] for output in islice(changes, 3)] == [1, 2, 3]
        changes.acknowledge()
    printed = peers.command("pipeline", "subscribe", tally.name, "changes", "--from", changes.token, "--count", "1")
    assert json.loads(printed)["total"] == 4
    with tally.subscribe("changes", token=changes.token) as resumed:
        assert [output.value["total"] for output in islice(resumed, 7)] == list(range(4, 11))
        assert resumed.poll(0.05) == []
        resumed.acknowledge()
    with tally.subscribe("changes") as fresh:
        assert fresh.poll(0.3) == []
    with pytest.raises(keystead.InvalidRequestError, match="KS7002"):
        tally.subscribe("changes", token=early + "x")


def test_a_replay_is_skipped_and_a_clash_is_reported(tally: Pipeline) -> None:
    event = {"key": "a", "amount": 1}
    stale = tally.pusher("events", "p")
    for count, start in [(3, None), (5, 0), (1, None)]:
        with tally.pusher("events", "p", start=start) as pusher:
            for _ in range(count):
                pusher.send(event)
    stale.send(event)
    for _ in range(2):
        with pytest.raises(keystead.ConditionFailedError, match="another pusher"):
            stale.flush()
    with pytest.raises(keystead.KeysteadError, match="KS3010"), tally.pusher("events", "p", start=9) as gap:
        gap.send(event)
    with pytest.raises(keystead.InvalidRequestError, match="KS4005"), tally.pusher("events", "p") as wrong:
        wrong.send(event)
        wrong.send({"key": 1})
    with pytest.raises(keystead.InvalidRequestError, match="KS1003"):
        tally.pusher("events", "p").send("x" * 2**20)
    assert tally.pusher("events", "p").committed() == 6
    eventually(lambda: tally.state("totals").get("a") == 6)


def test_a_pipeline_is_paused_fails_and_is_cancelled(grid: Client, tally: Pipeline) -> None:
    tally.pause()
    with pytest.raises(keystead.DeadlineExceededError, match="still paused"):
        tally.wait(0.01)
    tally.resume()
    with tally.pusher("events", "p") as pusher:
        for _ in range(2):
            pusher.send({"key": "a", "amount": 2**63 - 1})
    with pytest.raises(keystead.TaskError, match="outside the range"):
        tally.wait(TIMEOUT)
    assert tally.info().status == "failed"
    for unknown in (lambda: tally.subscribe("x"), lambda: tally.pusher("x", "p"), lambda: grid.launch("x")):
        with pytest.raises(keystead.NotFoundError):
            unknown()
    tally.cancel()
    with pytest.raises(keystead.NotFoundError):
        eventually(lambda: not tally.info())
