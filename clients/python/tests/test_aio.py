"""What only the asyncio client has: concurrency on one loop, and cancellation. Other tests cover the shared code."""

import asyncio
import copy
from collections.abc import AsyncIterator, Awaitable
from contextlib import aclosing
from typing import Any

import pytest
from peers import Peers, Proxy, connect_aio, soon

import keystead
from keystead import INT, TEXT, Client, Pipeline, aio
from keystead.aio._transport import SUSPECT_SECONDS


async def cancel(task: asyncio.Future[Any]) -> None:
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task


async def started(call: Awaitable[Any]) -> asyncio.Future[Any]:
    task = asyncio.ensure_future(call)
    await asyncio.sleep(0)
    return task


async def impatiently(items: AsyncIterator[Any], count: int) -> list[Any]:
    """Reads items, and cancels every `anext` that has to wait."""
    found = []
    while len(found) < count:
        reading = await started(anext(items))
        if reading.done():
            found.append(reading.result())
        else:
            await cancel(reading)
            await asyncio.sleep(0.002)
    return found


async def test_more_calls_are_made_than_may_be_in_flight(peers: Peers, name: str) -> None:
    async with connect_aio(peers.endpoints) as grid:
        counters = await grid.create_map(name, INT, INT)
        sums = await asyncio.gather(*(counters.increment(number % 10) for number in range(600)))
        assert sorted(sums) == sorted(list(range(1, 61)) * 10)

        async def move(transaction: aio.Transaction) -> None:
            first, second = await asyncio.gather(transaction.get(counters, 0), transaction.get(counters, 1))
            transaction.put(counters, 0, first - 1)
            transaction.put(counters, 1, second + 1)

        await asyncio.gather(*(grid.atomically(move) for _ in range(4)))
        assert await counters.get_many([0, 1, 99]) == {0: 56, 1: 64}
        assert (await grid.scatter("top-k", {"map": name, "k": 1}))["top"][0]["value"] == 64
        assert sorted([key async for key in counters]) == list(range(10)) and await counters.contains(9)
        with pytest.raises(TypeError, match="await get, put"):
            counters[0] = 1


@pytest.mark.parametrize("has_older_write", [False, True])
async def test_a_cancelled_write_cannot_overtake_a_later_one(peers: Peers, name: str, has_older_write: bool) -> None:
    async with connect_aio(peers.endpoints) as grid:
        texts = await grid.create_map(name, TEXT, TEXT)
        await texts.put("a", "first")
        channels, held, release = grid._transport.channels, [], asyncio.Event()

        async def hold(*call: object) -> object:
            held.append(copy.deepcopy(call))
            await release.wait()
            return await channels.call(*call)

        channels.call = hold
        # The writes that stay in flight are in the same slot, before and between the cancelled ones.
        kept = [await started(texts.put("{a}older", "kept"))] if has_older_write else []
        for _ in range(2):
            await cancel(await started(texts.put("a", "cancelled")))
            kept.append(await started(texts.put("{a}newer", "kept")))
        del channels.call
        await texts.put("a", "last")
        for late in (held[-4], held[-2]):
            with pytest.raises(keystead.OutcomeUnknownError, match="KS3009"):
                await grid._transport.call(*late[1:4])
        release.set()
        assert all(await asyncio.gather(*kept)) and await texts.get("a") == "last"


async def test_waiting_calls_time_out_or_are_cancelled_unsent(
    peers: Peers, proxy: Proxy, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("keystead.aio._transport.MAX_WRITES", 1)
    async with connect_aio(proxy.address, discover=False) as grid:
        counters = await grid.create_map(name, TEXT, INT)
        hasty = aio.Map(grid.with_timeout(0.05)._transport, counters._descriptor, TEXT, INT)
        proxy.is_muted = True
        first, second, third = [await started(counters.increment("a")) for _ in range(3)]
        with pytest.raises(keystead.DeadlineExceededError, match="not sent"):
            await hasty.increment("a")
        await cancel(second)
        proxy.cut()
        assert [await first, await third, await counters.increment("a")] == [1, 2, 3]


async def test_cancelled_calls_leave_a_silent_peer(peers: Peers, proxy: Proxy) -> None:
    async with connect_aio(f"{proxy.address},{peers.addresses[1]}", discover=False) as grid:
        proxy.is_muted = True
        reading = await started(grid.maps())
        await asyncio.sleep(SUSPECT_SECONDS * 1.1)
        await cancel(reading)
        assert grid._transport.routes.choose() == peers.addresses[1]


async def test_cancelled_reads_lose_nothing(proxy: Proxy, tally: Pipeline, name: str) -> None:
    async with connect_aio(proxy.address, discover=False) as grid:
        numbers, pipeline = await grid.create_map(name, INT, INT), grid.pipeline(tally.name)
        async with numbers.watch() as watch, pipeline.subscribe("changes", auto_acknowledge=True) as changes:
            for keys in (list(range(10)), list(range(10, 20))):
                reading = asyncio.gather(impatiently(watch, 10), impatiently(changes, 10))
                await numbers.put_many(dict.fromkeys(keys, 0))
                async with pipeline.pusher("events", "p") as pusher:
                    await asyncio.gather(*(pusher.send({"key": "a", "amount": 1}) for _ in keys))
                watched, outputs = await reading
                assert sorted(it.key for it in watched) == keys == [it.value["total"] - 1 for it in outputs]
                proxy.cut()
        for scan in (numbers.scan(page_size=3), numbers.scan_snapshot()):
            assert sorted(entry.key for entry in await impatiently(scan, 20)) == list(range(20))
            assert [entry async for entry in scan] == []
        assert await impatiently(pipeline.state("totals").scan(), 1) == [("a", 20)]
        async with aclosing(numbers.scan_snapshot()) as scan:
            await cancel(await started(anext(scan)))
        assert [entry async for entry in scan] == []


async def test_cancelled_reads_of_sql_lose_nothing_or_say_so(proxy: Proxy, name: str) -> None:
    async with connect_aio(proxy.address, discover=False) as grid:
        await grid.sql(f"CREATE TABLE {name} (n INT PRIMARY KEY)")
        async with grid.table(name).subscribe() as changes, grid.table(name).pusher("p") as pusher:
            for number in range(2):
                await pusher.send({"n": number})
                await pusher.flush()
                while (change := (await impatiently(changes, 1))[0]).op == "live":
                    pass
                assert change.row == {"n": number}
                proxy.cut()
        async with grid.sql(f"SELECT n FROM {name}") as result:
            assert sorted(await impatiently(result, 2)) == [(0,), (1,)]
        slow = "CREATE TEMPORARY TABLE t (n INT) WITH ('connector' = 'datagen', 'rows-per-second' = '10')"
        result = await grid.sql(f"{slow}; SELECT n FROM t LIMIT 100000")
        await cancel(await started(result.fetchall()))
        with pytest.raises(keystead.InvalidRequestError, match="fetchall was cancelled"):
            await result.fetchall()


async def test_a_cancelled_flush_counts_once(proxy: Proxy, tally: Pipeline) -> None:
    async with connect_aio(proxy.address, discover=False) as grid:
        pusher = await grid.pipeline(tally.name).pusher("events", "p")
        await pusher.send({"key": "a", "amount": 1})
        proxy.is_muted = True
        flushing = await started(pusher.flush())
        await soon(lambda: tally.state("totals").get("a"))
        await cancel(flushing)
        proxy.cut()
        await pusher.send({"key": "a", "amount": 10})
        await pusher.finish()
        assert [it.value["total"] async for it in await grid.pipeline(tally.name).subscribe("changes")] == [1, 11]


async def test_closing_fails_other_tasks_without_cancelling_them(grid: Client, proxy: Proxy, name: str) -> None:
    client = await asyncio.create_task(connect_aio(proxy.address, discover=False))
    counters = await client.create_map(name, TEXT, INT)
    await counters.increment("a")
    with pytest.raises(keystead.InvalidRequestError, match="another event loop"):
        await asyncio.to_thread(asyncio.run, counters.get("a"))
    watch, other = await counters.watch(key="b"), await counters.watch(key="b")
    reading, polling = await started(anext(watch)), await started(other.poll())
    with pytest.raises(keystead.InvalidRequestError, match="another task is reading"):
        await anext(watch)
    await other.close()
    assert await polling == []

    proxy.is_muted = True
    writing = await started(counters.increment("a"))
    await soon(lambda: grid.map(name)["a"] == 2)
    await client.close()
    with pytest.raises(keystead.OutcomeUnknownError, match="closed"):
        await writing
    with pytest.raises(keystead.InvalidRequestError, match="closed"):
        await reading
    assert "keystead-stream" not in {task.get_name() for task in asyncio.all_tasks()}
