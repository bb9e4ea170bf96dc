"""The gRPC channels to the peers, and single attempts of calls on them."""

from __future__ import annotations

import os
import queue
import threading
from contextlib import suppress
from typing import Generic, TypeVar

import grpc
from google.protobuf.message import Message

from keystead._failure import AttemptError, from_call
from keystead.errors import InvalidRequestError

Reply = TypeVar("Reply", bound=Message)
Metadata = tuple[tuple[str, str], ...]

MAX_REPLY_BYTES = 64 << 20
READ_AHEAD = 2
"""The messages of a stream that are held for the caller. Beyond them, flow control slows the peer down."""

_OPTIONS = [
    ("grpc.max_receive_message_length", MAX_REPLY_BYTES),
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 1000),
    # Despite its name, this is the timeout of a connection attempt.
    ("grpc.min_reconnect_backoff_ms", 5000),
    # Only pings can tell an idle SQL result from a lost peer.
    ("grpc.keepalive_time_ms", 5000),
    ("grpc.keepalive_timeout_ms", 10_000),
    ("grpc.http2.ping_timeout_ms", 10_000),
    ("grpc.http2.max_pings_without_data", 0),
    # Stops reconnecting to peers that have left the grid.
    ("grpc.client_idle_timeout_ms", 300_000),
    # A proxy from the environment would carry plaintext credentials off loopback.
    ("grpc.enable_http_proxy", 0),
    ("grpc.service_config_disable_resolution", 1),
    ("grpc.use_local_subchannel_pool", 1),
]


class Channels:
    """One channel for each peer, opened on first use."""

    def __init__(self, credentials: grpc.ChannelCredentials | None, authorization: str | None) -> None:
        self._credentials = credentials
        self._metadata: Metadata = (("keystead-error-details", "status"),)
        if authorization is not None:
            self._metadata += (("authorization", authorization),)
        self._process = os.getpid()
        self._lock = threading.Lock()
        self._channels: dict[str, grpc.Channel] = {}
        self._closed = False

    def bind(self, grid: str) -> None:
        """Makes peers of other grids refuse this client's calls."""
        self._metadata += (("keystead-grid", grid),)

    def check_usable(self) -> None:
        """Call this before taking any lock: a forked child may have inherited it while it was held."""
        if os.getpid() != self._process:
            # The child would also reuse its parent's session numbers, and so lose writes.
            remedy = "connect in the child, and start it with multiprocessing's method spawn or forkserver"
            raise InvalidRequestError("KS1001", "the client was created before this process was forked", remedy)
        if self._closed:
            raise InvalidRequestError("KS1001", "the client is closed", "connect again")

    def call(self, address: str, method: str, request: Message, reply: type[Reply], seconds: float) -> Reply:
        try:
            send = self._channel(address).unary_unary(f"/keystead.v1.{method}", _serialize, reply.FromString)
            return send(request, timeout=seconds, metadata=self._metadata)
        except grpc.RpcError as error:
            raise from_call(error, address, tls=self._credentials is not None) from None
        except ValueError:
            self.check_usable()  # Another thread may have closed the channel.
            raise

    def open(
        self, address: str, method: str, request: Message, reply: type[Reply], metadata: Metadata = ()
    ) -> Stream[Reply]:
        try:
            send = self._channel(address).unary_stream(f"/keystead.v1.{method}", _serialize, reply.FromString)
            return Stream(send(request, metadata=self._metadata + metadata), address, tls=self._credentials is not None)
        except ValueError:
            self.check_usable()
            raise

    def close(self) -> None:
        if os.getpid() != self._process:
            return
        with self._lock:
            self._closed = True
            channels, self._channels = self._channels, {}
        for channel in channels.values():
            channel.close()

    def _channel(self, address: str) -> grpc.Channel:
        with self._lock:
            self.check_usable()
            if address not in self._channels:
                target = f"dns:///{address}"
                if self._credentials is None:
                    self._channels[address] = grpc.insecure_channel(target, _OPTIONS)
                else:
                    self._channels[address] = grpc.secure_channel(target, self._credentials, _OPTIONS)
            return self._channels[address]


def _serialize(message: Message) -> bytes:
    return message.SerializeToString()


class Stream(Generic[Reply]):
    """A streaming call. A thread reads it, because gRPC's iterator cannot wait with a timeout."""

    def __init__(self, call: grpc._CallIterator[Reply], address: str, *, tls: bool) -> None:
        self.address = address
        self._call = call
        self._tls = tls
        self._process = os.getpid()
        self._room = threading.Semaphore(READ_AHEAD)
        self._queue: queue.SimpleQueue[Reply | AttemptError | None] = queue.SimpleQueue()
        threading.Thread(target=self._read, name="keystead-stream", daemon=True).start()

    def receive(self, seconds: float | None) -> Reply | None:
        """The next message, or None at the end or after `cancel`. Raises TimeoutError or AttemptError."""
        try:
            item = self._queue.get(timeout=None if seconds is None else max(seconds, 0.0))
        except queue.Empty:
            raise TimeoutError from None
        if item is None or isinstance(item, AttemptError):
            self._queue.put(item)
        else:
            self._room.release()
        if isinstance(item, AttemptError):
            raise item
        return item

    def cancel(self) -> None:
        if os.getpid() == self._process:
            self._queue.put(None)
            with suppress(ValueError):  # The channel is closed.
                self._call.cancel()
            self._room.release()

    def _read(self) -> None:
        try:
            for message in self._call:
                self._queue.put(message)
                self._room.acquire()
        except grpc.RpcError as error:
            self._queue.put(from_call(error, self.address, tls=self._tls))
        finally:
            self._queue.put(None)
