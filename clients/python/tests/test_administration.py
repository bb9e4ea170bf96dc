"""Members, partitions, savepoints and backups. Users are in test_security.py."""

import asyncio
import dataclasses
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest
from google.protobuf.message import Message
from peers import PARTITIONS, TIMEOUT, Peers, connect_aio, eventually, lose_reply, soon

import keystead
from keystead import INT, Client, Pipeline, reports
from keystead import _pb as pb
from keystead._conversions import report
from keystead._routes import slot_of


def test_the_grid_is_inspected(peers: Peers, proxied: Client) -> None:
    cluster = proxied.cluster
    assert [(it.name, it.address, it.zone) for it in cluster.members()] == [
        (f"n{number}", address, None) for number, address in enumerate(peers.addresses)
    ]
    eventually(lambda: {member.state for member in cluster.members()} == {"alive"})
    assert [[replica.state for replica in it.replicas] for it in cluster.partitions()] == [["settled"] * 3] * PARTITIONS
    place = cluster.explain("{a}b")
    assert (
        place.affinity == "a" and place.partition.first_slot <= place.slot == slot_of(b"a") <= place.partition.last_slot
    )
    assert [peer.name for peer in cluster.doctor().peers] == ["n0", "n1", "n2"]
    plan = cluster.plan_rebalance(add=1, zones="east", remove="n2")
    assert (plan.members[-1].zone, plan.members[-1].replicas_then, len(plan.moves)) == ("east", PARTITIONS, PARTITIONS)
    # Until gossip has carried the new grid's id, a peer surveys only itself.
    eventually(lambda: cluster.recover().partitions == ())
    assert "tally" in proxied.pipeline_kinds()
    cluster.pause_rebalance("anna")
    assert eventually(lambda: cluster.rebalance_status().pause).by == "anna"
    cluster.resume_rebalance()
    eventually(lambda: cluster.rebalance_status().pause is None)
    for change in (cluster.drain, cluster.remove):
        with pytest.raises(keystead.NotFoundError):
            change("nobody")
    for count in (0, None, True, "8", PARTITIONS + 1):
        with pytest.raises(keystead.InvalidRequestError):
            cluster.repartition(count)


def test_every_report_fits_its_message() -> None:
    messages = {"Explanation": "Explain", "Checkup": "Doctor", "Plan": "PlanRebalance", "Recovery": "Recover"}
    messages |= {"Identity": "WhoAmI", "NewToken": "CreateToken", "AppListing": "ListApps"}
    infos = {"App": "AppInfo", "AppVersion": "AppVersionInfo", "AppWorker": "WorkerInfo"}
    infos |= {"AppFunction": "FunctionDeclaration"}
    for name, kind in vars(reports).items():
        if dataclasses.is_dataclass(kind):
            message = getattr(pb, infos.get(name, name), None) or getattr(pb, f"{messages.get(name, name)}Reply")
            assert not any(isinstance(value, Message) for value in dataclasses.astuple(report(kind, message())))
    move = report(reports.Move, pb.Move(step=pb.MOVE_STEP_COPYING, **{"from": "n1"}))
    assert (move.step, move.sender, report(reports.Member, pb.Member(state=99)).state) == ("copying", "n1", "unknown")
    assert [report(reports.PlannedMove, pb.PlannedMove(bytes=size)).bytes for size in (0, None)] == [0, None]


def test_savepoints_survive_lost_replies(peers: Peers, tally: Pipeline, tmp_path: Path) -> None:
    with tally.pusher("events", "p") as pusher:
        pusher.send({"key": "a", "amount": 5})
    with keystead.connect(peers.endpoints, timeout=TIMEOUT) as grid:
        savepoints = grid.savepoints

        def lose_success(verb: str) -> None:
            lose_reply(grid, f"Pipelines/{verb}Savepoint", lambda status: status.HasField("savepoint"))

        lose_success("Create")
        saved = savepoints.create(tally.name, tmp_path, stop=True)
        assert (saved.pipeline, saved.purpose, saved.problem) == (tally.name, "stop", None)
        assert savepoints.list(tmp_path) == [saved] == [savepoints.show(saved.url, verify=True)]
        lose_success("Restore")
        restored = savepoints.restore(saved.url)
        assert eventually(lambda: restored.state("totals").get("a")) == 5
        lose_success("Dispose")
        with pytest.raises(keystead.OutcomeUnknownError, match="there is no savepoint"):
            savepoints.dispose(saved.url)
        with pytest.raises(keystead.NotFoundError):
            savepoints.dispose(saved.url)

        savepoints.set_checkpoints(tally.name, tmp_path, every=60, keep=2)
        schedule = eventually(lambda: savepoints.checkpoint_schedule(tally.name))
        assert (schedule.interval_ms, schedule.keep) == (60_000, 2)
        savepoints.set_checkpoints(tally.name, every=None)
        eventually(lambda: savepoints.checkpoint_schedule(tally.name) is None)


@pytest.fixture(scope="module")
def spare(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Peers]:
    """A grid for the last tests, in their order: the first needs it empty, and the last destroys it."""
    with Peers(tmp_path_factory.mktemp("spare")) as peers:
        yield peers


async def test_a_backup_is_restored(spare: Peers, tmp_path: Path) -> None:
    async with connect_aio(spare.endpoints) as grid:
        numbers = await grid.create_map("numbers", INT, INT)
        await numbers.put_many({1: 10, 2: 20})
        for folder, snapshot in [("plain", False), ("snapshot", True)]:
            backup = await grid.backups.create(tmp_path / folder, snapshot=snapshot)
            assert backup.maps == ("numbers",) and await grid.backups.verify(backup.url) == backup
        for refused in (grid.backups.create, grid.backups.restore):
            with pytest.raises(keystead.ConditionFailedError):
                await refused(backup.url)
        await numbers.clear()
        assert await grid.backups.restore(backup.url) == backup
        assert await numbers.get_many([1, 2]) == {1: 10, 2: 20}


async def test_counts_are_exact_while_a_peer_is_replaced(spare: Peers) -> None:
    async with connect_aio(spare.endpoints) as grid:
        cluster, counters = grid.cluster, await grid.create_map("counters", INT, INT)
        watch, stop = await counters.watch(), asyncio.Event()
        sums: dict[int, list[int]] = {key: [] for key in range(4)}
        watched: list[keystead.Change[int, int]] = []

        async def count(key: int) -> None:
            while not stop.is_set():
                sums[key] += await asyncio.gather(counters.increment(key), counters.increment(key))
                with suppress(asyncio.TimeoutError):  # Leaves gaps in the session that all these writes share.
                    await asyncio.wait_for(counters.delete(-1 - key), 0.002)
                await asyncio.sleep(0.25)

        async def follow() -> None:
            while not counting.done() or len(watched) < sum(map(len, sums.values())):
                with suppress(asyncio.TimeoutError):
                    watched.append(await asyncio.wait_for(anext(watch), 0.05))

        counting, following = asyncio.gather(*map(count, sums)), asyncio.create_task(follow())
        await soon(lambda: len(watched) > 8)
        victim = spare.addresses.index(watch._stream._stream.address)
        ids = [member.id for member in await cluster.members()]
        spare.kill(victim)
        spare.add()
        assert await cluster.drain(f"n{victim}") == await cluster.drain(ids[victim], undo=True) == ids[victim]
        assert await cluster.remove(f"n{victim}") == ids[victim]
        expected = {f"n{number}": PARTITIONS for number in spare.processes}
        while {member.name: member.replicas for member in await cluster.members()} != expected:
            await asyncio.sleep(0.1)
        stop.set()
        await asyncio.gather(counting, following)
        for key, returned in sums.items():
            assert sorted(returned) == list(range(1, await counters.get(key) + 1))
            assert [change.value for change in watched if change.key == key] == sorted(returned)


def test_the_number_of_partitions_is_set(spare: Peers) -> None:
    with keystead.connect(spare.endpoints, timeout=TIMEOUT) as grid:
        lose_reply(grid, "Partitioning/Set")
        assert grid.cluster.repartition(2 * PARTITIONS).wanted == 2 * PARTITIONS
        eventually(lambda: grid.cluster.partitioning().wanted == 2 * PARTITIONS)
        assert grid.cluster.repartition("auto").automatic


def test_a_recovery_that_cannot_begin_is_an_error(spare: Peers) -> None:
    survivor, *others = spare.processes
    with keystead.connect(spare.addresses[survivor], timeout=TIMEOUT, discover=False) as grid:
        for number in others:
            spare.kill(number)
        eventually(lambda: (loss := grid.cluster.recover()).partitions and loss.waits_for)
        with pytest.raises(keystead.UnavailableError, match="has not begun"):
            grid.cluster.recover(accept_data_loss=True)
