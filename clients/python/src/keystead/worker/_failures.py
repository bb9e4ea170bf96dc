"""Describes an exception of users' code."""

from __future__ import annotations

import importlib
import os
import sys
import traceback
from contextlib import suppress
from pathlib import Path

from keystead import _pb as pb
from keystead._call_state import CallState
from keystead._calling import PayloadError
from keystead.errors import KeysteadError
from keystead.tasks import RefusalError

MAX_TEXT_CHARACTERS = 16_000

_MACHINERY = (f"{Path(__file__).parents[1]}{os.sep}", "<frozen importlib", importlib.__file__)


def failure_of(task: str, error: BaseException, state: CallState) -> pb.WorkerFailure:
    """An unexpected exception is also printed."""
    trace = ""
    if isinstance(error, RefusalError):
        # A subclass need not have set the attributes.
        code, message = getattr(error, "code", type(error).__name__), getattr(error, "message", "")
        kind = pb.WORKER_FAILURE_KIND_APPLICATION
    elif isinstance(error, PayloadError):
        kind, code, message = pb.WORKER_FAILURE_KIND_PAYLOAD, error.code, error.cause
    elif isinstance(error, KeysteadError) and error in state.read_errors:
        kind, code, message = pb.WORKER_FAILURE_KIND_READ, error.code, error.cause
    else:
        kind, code, message = pb.WORKER_FAILURE_KIND_UNSPECIFIED, type(error).__name__, _text(error)
        trace = user_trace(error)
        with suppress(OSError, ValueError):  # The call must end even if stderr is closed.
            print(f"The task {task} failed:\n{trace}", end="", file=sys.stderr, flush=True)
    return pb.WorkerFailure(kind=kind, code=_text(code), message=_text(message), trace=trace)


def user_trace(error: BaseException) -> str:
    """The stack trace without the frames of this package and of the import system."""
    whole = traceback.TracebackException.from_exception(error)
    parts = [whole]
    while parts:
        part = parts.pop()
        part.stack[:] = [frame for frame in part.stack if not frame.filename.startswith(_MACHINERY)]
        parts += [other for other in (part.__cause__, part.__context__) if other is not None]
    return _text("".join(whole.format()))


def _text(value: object) -> str:
    """Bounded text without lone surrogates, which protobuf refuses."""
    try:
        text = str(value)
    except Exception:
        text = f"<unprintable {type(value).__name__}>"
    if len(text) > MAX_TEXT_CHARACTERS:
        half = MAX_TEXT_CHARACTERS // 2
        text = f"{text[:half]} ... {text[-half:]}"
    return text.encode(errors="backslashreplace").decode()
