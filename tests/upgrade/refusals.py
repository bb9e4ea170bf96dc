"""Peers of different protocol versions must refuse each other, and such a mistake must cost no data."""

import signal

from entries import Entries
from peers import CommandError, Grid, say

# The number of a peer that is no member.
NEWCOMER = 3


def check_names_running_peers(grid: Grid, output: str) -> None:
    expected = ["KS6003", "stop all peers", *(f"n{peer} at {grid.address(peer)}" for peer in grid.processes)]
    assert all(words in output for words in expected), f"the refusal lacks one of {expected}: {output}"


def check_member(grid: Grid, peer: int, how: signal.Signals = signal.SIGTERM) -> None:
    """The first step of a rolling upgrade, and the way back from it."""
    grid.stop([peer], how)
    check_names_running_peers(grid, grid.refused_start(grid.new, peer))
    grid.start(grid.old, [peer])
    say(f"after {how.name}, the new program refuses to replace n{peer}, and the old one starts again")


def check_newcomers(grid: Grid) -> None:
    for options in ([], ["--no-data"]):
        check_names_running_peers(grid, grid.refused_start(grid.new, NEWCOMER, *options))
    assert f"n{NEWCOMER}" not in grid.run(grid.old, "members")
    say("new peers refuse to join the old grid")


def check_latecomer(grid: Grid, peer: int, entries: Entries) -> None:
    """A member that was left out of the upgrade starts with the old program, while the others serve."""
    grid.spawn(grid.old, peer)
    grid.await_log(0, "ignoring a peer of another protocol version")
    entries.check(grid)
    try:
        grid.run(grid.new, "members", "--wait", 3, peer=0)
    except CommandError as refusal:
        say(f"the old n{peer} is refused: {refusal}")
    else:
        raise AssertionError("members --wait has passed although a peer is refused")
    grid.stop([peer])


def check_way_back(grid: Grid, peer: int) -> None:
    grid.stop([peer])
    assert "format version 4" in grid.refused_start(grid.old, peer)
    grid.start(grid.new, [peer])
    say("the old program refuses an upgraded directory")
