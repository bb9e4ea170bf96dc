"""Pushing rows to a table of the grid, and following the changes of a table or materialized view."""

from __future__ import annotations

import base64
import json
import time
from collections import deque
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any, Literal

from keystead import _pb as pb
from keystead._resuming import RECONNECT_SECONDS, SILENCE_SECONDS
from keystead._transport import Transport
from keystead.errors import InvalidRequestError, OutcomeUnknownError, UnavailableError
from keystead.pusher import Pusher
from keystead.sql import Row, SqlResult, SqlSession, json_scalar

Operation = Literal["upsert", "delete", "insert", "live", "reset", "gap"]


@dataclass(frozen=True)
class TableChange:
    """A change of a table.

    Attributes:
        op: `upsert` and `delete` change the row with `key`; `insert` adds one to an append-only table. After `live`
            the snapshot is complete. After `reset`, forget all rows: a new snapshot follows. `gap` stands for rows of
            an append-only table that were removed before they could be delivered.
        key: Identifies the row; None for `live`, `reset` and `gap`.
        row: The values by column name. A deleted row has only those of its primary key.
        token: Resumes behind this change. Only the last change of a batch has one.
    """

    op: Operation
    key: str | None
    row: dict[str, Any]
    token: str | None


class Table:
    """A table of the grid, or a materialized view."""

    def __init__(self, transport: Transport, name: str) -> None:
        self._transport = transport
        self.name = name

    def pusher(self, producer: str, *, start: int | None = None, ignore_unknown: bool = False) -> Pusher:
        """Sends rows, each exactly once. A row is a dict by column name, and replaces the one with its primary key.

        The pusher continues after the producer's last row. A program that sends its input again after a crash passes
        `start=0`, and the grid skips the rows that it has. It remembers a producer for 30 days after its last row.
        """
        if not producer:
            raise InvalidRequestError("KS1001", "the producer's name is empty", "name the producer")
        rows = pb.PushRowsRequest(table=self.name, producer=producer, ignore_unknown=ignore_unknown)
        return _RowPusher(self._transport, rows, start)

    def subscribe(self, *, token: str | None = None, snapshot: bool = True) -> TableChanges:
        """The rows and then their changes, or what follows a `token`."""
        return TableChanges(self._transport, self.name, token, snapshot)


class _RowPusher(Pusher):
    def __init__(self, transport: Transport, rows: pb.PushRowsRequest, start: int | None) -> None:
        self._rows = rows
        super().__init__(transport, pb.PushRequest(producer=rows.producer), start)

    def _encode(self, event: object) -> bytes:
        try:
            return json.dumps(event, default=_plain, allow_nan=False, separators=(",", ":")).encode()
        except (TypeError, ValueError) as error:
            raise InvalidRequestError("KS1001", f"the row has no JSON form: {error}", "pass None for it") from None

    def _push(self, first: int, events: Iterable[str], *, finish: bool) -> int:
        del finish  # A table's input has no end.
        request = pb.PushRowsRequest(first=first, rows_json=events)
        request.MergeFrom(self._rows)
        return self._transport.call("Tables/Push", request, pb.PushRowsReply, changes=bool(request.rows_json)).next


def _plain(value: object) -> object:
    return base64.b64encode(value).decode() if isinstance(value, bytes) else json_scalar(value)


class TableChanges:
    """An endless iterator over a table's changes. When its peer fails, it continues on another without a loss.

    No change is repeated. One thread reads it; any thread may close it, which ends the iteration.
    """

    def __init__(self, transport: Transport, name: str, token: str | None, snapshot: bool) -> None:
        self._transport = transport
        self._name = name
        self._token = token
        self._snapshot = snapshot
        self._closed = False
        self._result: SqlResult | None = None
        self._heard_at = 0.0
        self._partial: list[Row] = []
        self._changes: deque[TableChange] = deque()
        # With a token, it misses nothing even if it loses its first peer.
        self._receive(None)

    def __enter__(self) -> TableChanges:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __iter__(self) -> TableChanges:
        return self

    def __next__(self) -> TableChange:
        while not self._changes and not self._closed:
            self._receive(None)
        if self._closed:
            raise StopIteration
        return self._changes.popleft()

    def poll(self, timeout: float) -> list[TableChange]:
        """The next batch of changes; empty if none comes within `timeout` seconds."""
        until = time.monotonic() + timeout
        while not self._changes and self._receive(until):
            pass
        return [self._changes.popleft() for _ in range(len(self._changes))]

    def close(self) -> None:
        """Ends the subscription."""
        self._closed = True
        if (result := self._result) is not None:
            result.close()

    def _open(self) -> SqlResult:
        name = self._name.replace("`", "``")
        start = "" if self._snapshot else "WITHOUT SNAPSHOT"
        if self._token is not None:
            start = "FROM '{}'".format(self._token.replace("'", "''"))
        self._partial = []
        result = SqlSession(self._transport).execute(f"SUBSCRIBE `{name}` {start} WITH PROGRESS")
        self._heard_at = time.monotonic()
        return result

    def _receive(self, until: float | None) -> bool:
        """Reads up to a row with a token; False at the time `until` or once closed."""
        failing_since = None
        while not self._closed:
            try:
                result = self._result = self._result or self._open()
                silent_at = self._heard_at + SILENCE_SECONDS
                rows = result.poll(max(min(silent_at, until or silent_at) - time.monotonic(), 0.001))
                if rows and self._take(rows):
                    return True
                if rows:
                    continue
                if until is not None and until <= time.monotonic() < silent_at:
                    return False
            except (OutcomeUnknownError, UnavailableError):
                failing_since = failing_since or time.monotonic()
                if time.monotonic() > failing_since + self._transport.timeout:
                    self._abandon()
                    raise
            self._abandon()
            time.sleep(RECONNECT_SECONDS)
        self._abandon()
        return False

    def _abandon(self) -> None:
        result, self._result = self._result, None
        if result is not None:
            result.close()

    def _take(self, rows: list[Row]) -> bool:
        self._heard_at = time.monotonic()
        self._partial.extend(rows)
        if rows[-1][-1] is None:
            return False
        for row in self._partial:
            op, key, token = row[0], row[-2], row[-1]
            if op != "progress":
                values = {
                    name: value for name, value in row.as_dict().items() if name not in ("__op", "__key", "__token")
                }
                self._changes.append(TableChange(op, key, {} if key is None else values, token))
        self._token, self._partial = rows[-1][-1], []
        return True
