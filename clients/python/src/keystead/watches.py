"""Watches of maps."""

from __future__ import annotations

import time
from collections import deque
from dataclasses import dataclass
from typing import Generic, Literal, TypeVar

from keystead import _pb as pb
from keystead._resuming import ResumingStream
from keystead._transport import Transport
from keystead.encoding import Codec, decode_key, decode_value
from keystead.errors import InvalidRequestError

K = TypeVar("K")
V = TypeVar("V")

ChangeKind = Literal["entry", "put", "deleted", "expired", "evicted", "reset"]

_REMOVALS: dict[int, ChangeKind] = {pb.REMOVAL_CAUSE_EXPIRED: "expired", pb.REMOVAL_CAUSE_EVICTED: "evicted"}


@dataclass(frozen=True)
class Change(Generic[K, V]):
    """An event of a watch.

    Attributes:
        kind: `entry` is part of a snapshot. After `reset`, discard the entries of that partition: they are sent again.
        key: None in a reset.
        value: None unless the kind is `entry` or `put`.
        partition: The key's partition. Revisions can be compared only within it.
        revision: The revision of the change.
        time_ms: When it happened, in Unix milliseconds; 0 in a snapshot.
    """

    kind: ChangeKind
    key: K | None
    value: V | None
    partition: int
    revision: int
    time_ms: int


class Watch(Generic[K, V]):
    """An iterator over a map's changes: each once and in order for each key, also through a failover.

    One thread reads it; any thread may close it, which ends the iteration.

    Attributes:
        token: Resumes the watch, in any process. It moves after the last change of each batch, so a watch that is
            resumed in the middle of a batch repeats that batch. After `poll` it is exact.
        is_live: Whether all entries of the snapshot, if any, have been returned.
    """

    def __init__(
        self, transport: Transport, request: pb.WatchRequest, token: str | None, keys: Codec[K], values: Codec[V]
    ) -> None:
        if token is not None:
            try:
                request.token = bytes.fromhex(token)
            except ValueError:
                remedy = "pass the token of a watch unchanged, or start without one"
                raise InvalidRequestError("KS7002", "the text is not a watch's token", remedy) from None
        self.token: str | None = token
        self.is_live: bool = False
        self._keys = keys
        self._values = values
        self._events: deque[pb.WatchEvent] = deque()
        # Bound tokens are refused by a grid that was restored to an earlier state.
        metadata = (("keystead-bind-tokens", "1"),)
        self._stream = ResumingStream(transport, "Watch/Watch", request, pb.WatchMessage, metadata)
        self._receive(None)

    def __enter__(self) -> Watch[K, V]:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __iter__(self) -> Watch[K, V]:
        return self

    def __next__(self) -> Change[K, V]:
        if not self._fill(None):
            raise StopIteration
        change = self._change(self._events[0])
        self._events.popleft()
        self._settle()
        return change

    def poll(self, timeout: float | None = None) -> list[Change[K, V]]:
        """The next batch of changes; empty if none comes within `timeout` seconds, which a failover can extend."""
        if not self._fill(None if timeout is None else time.monotonic() + timeout):
            return []
        changes = [self._change(event) for event in self._events]
        self._events.clear()
        self._settle()
        return changes

    def close(self) -> None:
        """Ends the watch."""
        self._stream.close()

    def _fill(self, until: float | None) -> bool:
        while not self._events:
            if not self._receive(until):
                return False
        return not self._stream.closed

    def _receive(self, until: float | None) -> bool:
        if (message := self._stream.receive(until)) is None:
            return False
        self._message = message
        self._events.extend(message.events)
        self._settle()
        return True

    def _settle(self) -> None:
        if not self._events:
            self.token = self._message.token.hex()
            self.is_live = self._message.live

    def _change(self, event: pb.WatchEvent) -> Change[K, V]:
        position = (event.partition, event.revision, event.time_ms)
        if event.HasField("reset"):
            return Change("reset", None, None, *position)
        key = decode_key(self._keys, event.key)
        if event.HasField("entry"):
            return Change("entry", key, decode_value(self._values, event.entry), *position)
        if event.HasField("put"):
            return Change("put", key, decode_value(self._values, event.put), *position)
        return Change(_REMOVALS.get(event.removed, "deleted"), key, None, *position)
