"""Sessions, which let the grid recognise the retry of a write, and the grid's time that their stamps carry."""

from __future__ import annotations

import secrets
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

from keystead import _pb as pb
from keystead._failure import SESSION_ENDED
from keystead.errors import KeysteadError, OutcomeUnknownError

STALE_SECONDS = 60.0
"""The age at which the grid's time is read again before a write."""


class GridClock:
    """The newest time that a peer has reported, advanced by the monotonic clock."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._newest = 0
        self._seen_at = 0.0
        self._seen_at_wall = 0.0

    def observe(self, grid_time: int) -> None:
        with self._lock:
            if grid_time > self._newest:
                self._newest, self._seen_at, self._seen_at_wall = grid_time, time.monotonic(), time.time()

    def is_stale(self) -> bool:
        # The monotonic clock stops while the machine is suspended, and the wall clock does not.
        return abs(time.time() - self._seen_at_wall) > STALE_SECONDS

    def now(self) -> int:
        with self._lock:
            return self._newest + (int((time.monotonic() - self._seen_at) * 1000) << 16)


class _Session:
    def __init__(self) -> None:
        self.id = secrets.randbelow(2**64 - 1) + 1
        self.next = 1


class Sessions:
    """A pool of sessions. Each serves one call at a time, so that no call waits for another."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._idle: list[_Session] = []
        self._thread = threading.local()

    @contextmanager
    def stamps(self, count: int, first_sent: int) -> Iterator[list[pb.SessionStamp]]:
        """Stamps for `count` writes to different slots."""
        own: _Session | None = getattr(self._thread, "session", None)
        self._thread.session = None
        with self._lock:
            session = own or (self._idle.pop() if self._idle else _Session())
        first, session.next = session.next, session.next + count
        keep, ended = own is not None, False
        try:
            yield [
                pb.SessionStamp(session=session.id, number=number, lowest_unanswered=first, first_sent=first_sent)
                for number in range(first, first + count)
            ]
        except BaseException as error:
            # An abandoned write may still arrive. A partition rejects it once it has seen a later number of the same
            # session, so the thread keeps the session: the write then cannot overtake the thread's later ones.
            keep |= isinstance(error, OutcomeUnknownError) or not isinstance(error, KeysteadError)
            ended = isinstance(error, KeysteadError) and error.code == SESSION_ENDED
            raise
        finally:
            if keep and not ended:
                self._thread.session = session
            elif not ended:
                with self._lock:
                    self._idle.append(session)
