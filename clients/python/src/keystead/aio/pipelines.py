"""Running pipelines: their status, their controls and their keyed state."""

import time
from collections.abc import AsyncGenerator, Iterable
from contextlib import suppress
from typing import Any

from keystead import _pb as pb
from keystead._failure import from_message
from keystead._records import PipelineInfo as PipelineInfo
from keystead._records import PipelineStatus as PipelineStatus
from keystead._records import Stage as Stage
from keystead.aio import _runtime
from keystead.aio._opening import opens
from keystead.aio._scans import Scan, flatten
from keystead.aio._transport import Transport
from keystead.aio.maps import check_page_size
from keystead.aio.pusher import Pusher
from keystead.aio.subscriptions import Subscription
from keystead.encoding import JSON, MSGPACK
from keystead.errors import DeadlineExceededError, NotFoundError

POLL_SECONDS = 0.1

_STATUSES: dict[int, PipelineStatus] = {
    pb.PIPELINE_STATE_RUNNING: "running",
    pb.PIPELINE_STATE_PAUSED: "paused",
    pb.PIPELINE_STATE_FAILED: "failed",
    pb.PIPELINE_STATE_FINISHED: "finished",
}


def pipeline_info(info: pb.PipelineInfo) -> PipelineInfo:
    error = from_message(info.error).error if info.HasField("error") else None
    return PipelineInfo(info.name, info.kind, _STATUSES.get(info.state, "unknown"), error, info.launched_ms, info.plan)


class Pipeline:
    """A pipeline of the grid, from `Client.launch` or `Client.pipeline`. Coroutines may share it."""

    def __init__(self, transport: Transport, name: str) -> None:
        self.name = name
        self._transport = transport

    def __repr__(self) -> str:
        return f"<keystead.aio.Pipeline {self.name!r}>"

    async def info(self) -> PipelineInfo:
        """Its present status."""
        return pipeline_info((await self._show()).pipeline)

    async def stages(self) -> list[Stage]:
        """The figures of its stages, senders first. Partitions that do not answer are left out of them."""
        return [
            Stage(
                uid=stage.uid,
                label=stage.label,
                events_in=stage.events_in,
                events_out=stage.events_out,
                rate=stage.rate,
                late=stage.late,
                dead_letters=stage.dead_letters,
                watermark_ms=stage.watermark_ms if stage.HasField("watermark_ms") else None,
                backpressure=stage.backpressure,
                states=tuple(stage.states),
                errors=tuple(stage.errors),
            )
            for stage in (await self._show()).stages
        ]

    async def wait(self, timeout: float | None = None) -> None:
        """Waits until it has finished. Raises its error if it fails, and DeadlineExceededError after `timeout`."""
        until = None if timeout is None else time.monotonic() + timeout
        while (info := await self.info()).status != "finished":
            if info.status == "failed" and info.error is not None:
                raise info.error
            if until is not None and time.monotonic() >= until:
                raise DeadlineExceededError(
                    "KS3007", f"the pipeline {self.name!r} is still {info.status}", "wait longer"
                )
            await _runtime.sleep(POLL_SECONDS)

    async def pause(self) -> None:
        """Stops its processing and keeps everything."""
        await self._control("Pause")

    async def resume(self) -> None:
        """Continues it after a pause or a failure."""
        await self._control("Resume")

    async def cancel(self) -> None:
        """Removes it and its state, if it exists. What it wrote to maps and files stays."""
        with suppress(NotFoundError):  # Also the answer to the retry of an attempt that succeeded.
            await self._control("Cancel")

    def state(self, name: str) -> State:
        """A keyed state: `uid/name`, the uid of a stage that has one, or a state's name if that is unique."""
        return State(self._transport, self.name, name)

    @opens
    async def pusher(self, source: str, producer: str, *, start: int | None = None) -> Pusher:
        """A sender of events to a push source. Use a `producer` name for one pusher at a time.

        It continues after the producer's last committed event. A program that sends its input again after a crash
        passes the number of the first event as `start`, counted from 0, and the grid skips those that it has.
        """
        target = pb.PushRequest(pipeline=self.name, source=source, producer=producer)
        return await Pusher(self._transport, target, start)._start()

    @opens
    async def subscribe(self, sink: str, *, token: str | None = None, auto_acknowledge: bool = False) -> Subscription:
        """Reads a subscription sink, after `token` or from its oldest unacknowledged output.

        With `auto_acknowledge`, asking for more outputs acknowledges the batches that have been returned.
        """
        return await Subscription(self._transport, self.name, sink, token, auto_acknowledge=auto_acknowledge)._start()

    async def _show(self) -> pb.ShowPipelineReply:
        return await self._transport.call("Pipelines/Show", pb.PipelineRequest(name=self.name), pb.ShowPipelineReply)

    async def _control(self, method: str) -> None:
        await self._transport.call(
            f"Pipelines/{method}", pb.PipelineRequest(name=self.name), pb.PipelineReply, changes=True
        )


class State:
    """A keyed state of a pipeline. Keys are strings, integers, bytes, or tuples for composite keys."""

    def __init__(self, transport: Transport, pipeline: str, name: str) -> None:
        self._transport = transport
        self._pipeline = pipeline
        self._name = name

    async def get(self, key: object, default: object = None) -> Any:
        """The key's state, or `default` if it has none. The read is linearizable."""
        request = pb.GetStateRequest(pipeline=self._pipeline, state=self._name)
        if isinstance(key, bytes):
            request.key_bytes = key
        else:
            request.key_text = key if isinstance(key, str) else JSON.encode(key).decode()
        entries = (await self._transport.call("Pipelines/GetState", request, pb.StatePage)).entries
        return _state_value(entries[0]) if entries else default

    def scan(self, *, page_size: int = 1000) -> Scan[tuple[Any, Any]]:
        """All keys with their state. It is not a snapshot."""
        return flatten(self._pages(page_size), lambda found: (_state_key(*found), _state_value(found[1])))

    async def _pages(self, page_size: int) -> AsyncGenerator[Iterable[tuple[int, pb.StateEntry]]]:
        request = pb.ScanStateRequest(pipeline=self._pipeline, state=self._name, limit=check_page_size(page_size))
        while True:
            page = await self._transport.call("Pipelines/ScanState", request, pb.StatePage)
            yield [(page.key_format, entry) for entry in page.entries]
            if not page.HasField("next_cursor"):
                return
            request.cursor = page.next_cursor


def _state_key(key_format: int, entry: pb.StateEntry) -> object:
    if key_format == pb.STATE_KEY_FORMAT_UTF8:
        return entry.key.decode()
    if key_format in (pb.STATE_KEY_FORMAT_U64, pb.STATE_KEY_FORMAT_I64):
        return int(entry.key_text)
    if key_format == pb.STATE_KEY_FORMAT_JSON:
        return _as_tuples(JSON.decode(entry.key))
    return entry.key


def _as_tuples(value: object) -> object:
    return tuple(_as_tuples(item) for item in value) if isinstance(value, list) else value


def _state_value(entry: pb.StateEntry) -> Any:
    # The JSON form exists for every state that is not nested too deeply; MessagePack may have keys that a dict cannot.
    return JSON.decode(entry.json.encode()) if entry.json else MSGPACK.decode(entry.msgpack)
