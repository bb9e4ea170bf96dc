"""SQL sessions and their streaming results."""

import asyncio
import base64
import json
import time
from collections import Counter, deque
from collections.abc import Callable
from datetime import UTC, date, datetime
from datetime import time as time_of_day
from decimal import Decimal
from typing import Any, Self

from keystead import _pb as pb
from keystead._failure import OUTCOME_UNKNOWN, UNREACHABLE, AttemptError
from keystead._records import Column as Column
from keystead._records import Row as Row
from keystead._records import RowChange as RowChange
from keystead.aio import _runtime
from keystead.aio._channels import Stream
from keystead.aio._opening import opens
from keystead.aio._transport import Transport
from keystead.encoding import JSON
from keystead.errors import InvalidRequestError, OutcomeUnknownError

_CHANGES: dict[int, RowChange] = {
    pb.SQL_CHANGE_INSERT: "+I",
    pb.SQL_CHANGE_UPDATE_BEFORE: "-U",
    pb.SQL_CHANGE_UPDATE_AFTER: "+U",
    pb.SQL_CHANGE_DELETE: "-D",
}


# By the type's first word.
_CONVERSIONS: dict[str, Callable[[Any], object]] = {
    "DECIMAL": Decimal,
    "FLOAT": float,
    "DOUBLE": float,
    "BYTES": base64.b64decode,
    "DATE": date.fromisoformat,
    "TIME": time_of_day.fromisoformat,
    "TIMESTAMP": datetime.fromisoformat,
}


class SqlSession:
    """Settings and temporary objects that last from one script to the next. Use it from one coroutine at a time.

    The client holds them, so a session survives the loss of any peer.
    """

    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self._state = ""

    @opens
    async def execute(self, script: str, *parameters: object) -> SqlResult:
        """Runs statements up to the first error, and returns the result of the last.

        `parameters` are the values of `$1`, `$2` and so on. The client's timeout covers reaching a peer, not running
        the script. A script is never sent twice: if its peer is lost, the error is OutcomeUnknownError.
        """
        values = [_parameter(value) for value in parameters]
        request = pb.SqlRequest(script=script, parameters_json=values, session=self._state)
        address = await self._transport.retry(self._probe)
        stream = self._transport.channels.open(address, "Sql/Execute", request, pb.SqlReply)
        try:
            while (reply := await _receive(self._transport, stream, None)) is not None:
                if reply.start.HasField("session"):
                    self._state = reply.start.session
                if reply.start.last:
                    return await SqlResult(self._transport, stream, reply.start)._start()
            raise InvalidRequestError("KS1001", "the script has no statement", "pass one")
        except BaseException:
            stream.cancel()
            raise

    async def _probe(self, address: str, seconds: float) -> str:
        """A connection to a dead peer looks open until it is used."""
        await self._transport.channels.call(address, "Sql/Ping", pb.SqlPingRequest(), pb.SqlPingReply, seconds)
        return address


class SqlResult:
    """An iterator over the rows of a statement as they arrive. Closing it cancels the query, but not a job.

    One coroutine reads it; any coroutine may close it, which ends the iteration.

    Attributes:
        tag: The kind of statement, such as `CREATE TABLE`.
        columns: Empty if the statement has no result.
        job: The name of the pipeline that the statement left running, if any.
        warnings: What the user should know about the result, such as that a view is no longer updated.
        row_count: The rows that an `INSERT`, `UPDATE` or `DELETE` has written; `None` for a job.
        is_updating: Whether rows can be retracted; see `Row.change`.
        is_bounded: Whether the result ends.
        has_ended: Whether all rows have arrived.
    """

    def __init__(self, transport: Transport, stream: Stream[pb.SqlReply], start: pb.SqlStart) -> None:
        self._transport = transport
        self._stream = stream
        self._closed = False
        self.tag: str = start.tag
        self.columns: list[Column] = [Column(column.name, column.type) for column in start.columns]
        self.job: str | None = start.job if start.HasField("job") else None
        self.warnings: list[str] = list(start.warnings)
        self.row_count: int | None = start.row_count if start.HasField("row_count") else None
        self.is_updating: bool = start.updating
        self.is_bounded: bool = start.bounded
        self.has_ended: bool = False
        self._positions = {column.name: position for position, column in enumerate(self.columns)}
        self._conversions = [_CONVERSIONS.get(column.type.replace("(", " ").split()[0]) for column in self.columns]
        self._rows: deque[pb.SqlRow] = deque()
        self._has_lost_rows = False

    async def _start(self) -> Self:
        if not self.columns:
            await self._fill(None)
        return self

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def __del__(self) -> None:
        self._stream.cancel()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Row:
        if not await self._fill(None):
            raise StopAsyncIteration
        row = self._rows.popleft()
        return self._row(row.values_json, _CHANGES[row.change])

    async def poll(self, timeout: float | None = None) -> list[Row]:
        """The next batch of rows; empty at the end, or if none comes within `timeout` seconds."""
        try:
            return [await anext(self) for _ in range(len(self._rows))] if await self._fill(timeout) else []
        except TimeoutError:
            return []

    async def fetchall(self) -> list[Row]:
        """The rows that remain at the end, after retractions. They are all held in memory."""
        if not self.is_bounded:
            raise InvalidRequestError("KS1001", "the query's result never ends", "iterate over it, or add a LIMIT")
        try:
            return await self._collect()
        except asyncio.CancelledError:
            self._has_lost_rows = True
            await self.close()
            raise

    async def _collect(self) -> list[Row]:
        if not self.is_updating:
            return [row async for row in self]
        # A retraction may arrive before the row that it removes, so a count can be negative for a while.
        counts: Counter[str] = Counter()
        while await self._fill(None):
            row = self._rows.popleft()
            counts[row.values_json] += -1 if _CHANGES[row.change].startswith("-") else 1
            if counts[row.values_json] == 0:
                del counts[row.values_json]
        return [self._row(values, "+I") async for values in _runtime.paced(counts.elements())]

    async def close(self) -> None:
        """Cancels the query if it is still running."""
        self._closed = True
        self._stream.cancel()

    async def _fill(self, timeout: float | None) -> bool:
        if self._has_lost_rows:
            raise InvalidRequestError("KS1001", "fetchall was cancelled, and the query with it", "run the query again")
        until = None if timeout is None else time.monotonic() + timeout
        while not self._rows and not self.has_ended and not self._closed:
            try:
                reply = await _receive(
                    self._transport, self._stream, None if until is None else until - time.monotonic()
                )
                if reply is None:
                    raise _script_lost(self._stream.address)
            except OutcomeUnknownError:
                if self._closed:
                    break
                raise
            self._rows.extend(reply.rows.rows)
            self.has_ended = reply.HasField("end")
        return bool(self._rows) and not self._closed

    def _row(self, values_json: str, change: RowChange) -> Row:
        row = Row(_convert(*pair) for pair in zip(self._conversions, json.loads(values_json), strict=True))
        row.change, row._positions = change, self._positions
        return row


def _convert(conversion: Callable[[Any], object] | None, value: object) -> object:
    if conversion is None or value is None:
        return value
    try:
        return conversion(value)
    except ValueError:
        return value  # A year that Python cannot represent stays text.


async def _receive(transport: Transport, stream: Stream[pb.SqlReply], seconds: float | None) -> pb.SqlReply | None:
    transport.channels.check_usable()
    try:
        return await stream.receive(seconds)
    except AttemptError as failure:
        is_lost = failure.error.code == UNREACHABLE and failure.in_doubt
        raise _script_lost(stream.address) if is_lost else failure.error from None


def _script_lost(address: str) -> OutcomeUnknownError:
    remedy = "run a query again; for other statements look at SHOW TABLES and SHOW JOBS first"
    return OutcomeUnknownError(OUTCOME_UNKNOWN, "the peer that ran the script was lost", remedy, address)


def _parameter(value: object) -> str:
    return JSON.encode(json_scalar(value)).decode()


def json_scalar(value: object) -> object:
    """A value as JSON has it. The grid casts a string to the type that its place needs."""
    if isinstance(value, Decimal):
        value = format(value, "f")
    elif isinstance(value, datetime):
        value = (value.astimezone(UTC).replace(tzinfo=None) if value.tzinfo else value).isoformat(" ")
    elif isinstance(value, date | time_of_day):
        value = value.isoformat()
    elif not isinstance(value, bool | int | float | str | None):
        remedy = "pass None, a bool, number, string, Decimal, date, time or datetime"
        raise InvalidRequestError("KS1001", f"a {type(value).__name__} cannot be a parameter", remedy)
    return value
