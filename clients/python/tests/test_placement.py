"""Grids that have not formed yet, and partitions that split and merge."""

from collections.abc import Iterator
from pathlib import Path
from unittest.mock import patch

import pytest
from peers import TIMEOUT, Peers, eventually

import keystead
from keystead import INT, Client
from keystead import _pb as pb
from keystead._routes import SLOTS, Routes


def placement(generation: int, leaders: str) -> pb.PlacementReply:
    ranges = [
        pb.LeaderRange(first_slot=at * SLOTS // len(leaders), leader=leader, term=generation << 32 | 1)
        for at, leader in enumerate(leaders)
    ]
    return pb.PlacementReply(partitions=ranges)


@pytest.mark.parametrize(("old", "new"), [("", "abcd"), ("ab", "cdef"), ("abcd", "ef")])
def test_an_empty_or_outdated_placement_changes_no_route(old: str, new: str) -> None:
    routes = Routes(["endpoint"], bool)
    for each in (placement(0, old), placement(1, new), placement(0, old)):
        routes.update(each)
    assert "".join(routes.choose(slot) for slot in range(0, SLOTS, SLOTS // len(new))) == new


def test_a_client_may_connect_before_the_grid_has_formed(tmp_path: Path) -> None:
    peers = Peers(tmp_path)
    try:
        peers.start(0)
        with keystead.connect(peers.addresses[0], timeout=TIMEOUT) as grid:
            assert "keystead-grid" not in dict(grid._transport.channels._metadata)
            peers.start(1)
            peers.start(2)
            counters = grid.create_map("counters", INT, INT)
            assert counters.increment(1) == 1
            eventually(lambda: counters[1] and "keystead-grid" in dict(grid._transport.channels._metadata))
            assert counters.increment(1) == 2
    finally:
        peers.__exit__()


def test_a_peer_is_reached_after_it_has_refused_a_connection(tmp_path: Path) -> None:
    peers = Peers(tmp_path)
    try:
        with patch("keystead._routes.Routes.mark_failed", lambda *_: peers.processes or peers.start(0)):
            keystead.connect(peers.addresses[0], timeout=TIMEOUT).close()
    finally:
        peers.__exit__()


def broadcast(grid: Client, *attempts: tuple[int, dict[int, str]]) -> list[int]:
    """Each attempt is a number of partitions, and the error codes of those that reply. Returns those with answers."""
    script = list(attempts)

    def replies(*_: object) -> Iterator[pb.BroadcastReply]:
        of, codes = script.pop(0)
        for partition, code in codes.items():
            error = pb.Error(code=code, retry=pb.RETRY_NEVER if code == "KS3009" else pb.RETRY_SAME_PEER)
            result = {"error": error} if code else {"answer": pb.Payload(codec=pb.VALUE_CODEC_JSON, data=b"1")}
            yield pb.BroadcastReply(partition=partition, of=of, **result)

    with patch("keystead._tasks._replies", replies):
        return list(grid.broadcast("count"))


def test_a_broadcast_is_retried_across_a_merge(grid: Client) -> None:
    """0 and 1 merge into 4 after the task has run in 0. So 4 runs it for the slots of 1, and refuses it for all."""
    attempts = (3, {0: "", 4: ""}), (2, {4: "KS3009"}), (2, {4: "KS3009", 5: ""})
    assert broadcast(grid, *attempts) == broadcast(grid, *attempts[::2]) == [0, 4, 5]


def test_a_broadcast_reports_an_answer_that_a_merge_has_lost(grid: Client) -> None:
    with pytest.raises(keystead.OutcomeUnknownError, match="KS3009"):
        broadcast(grid, (2, {0: "KS3008", 2: ""}), (1, {2: "KS3009"}))
