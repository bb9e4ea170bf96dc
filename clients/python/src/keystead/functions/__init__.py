"""SQL functions that run in a worker. Declaring one does not import pyarrow; serving or testing it does."""

from keystead.functions._context import ProcessContext
from keystead.functions._declaring import Function, ProcessFunction, aggregate, function, process
from keystead.functions._state import ListState, MapState, ValueState
from keystead.functions._timers import Timer, Timers
from keystead.functions._types import SqlType

__all__ = [
    "Function",
    "ListState",
    "MapState",
    "ProcessContext",
    "ProcessFunction",
    "SqlType",
    "Timer",
    "Timers",
    "ValueState",
    "aggregate",
    "function",
    "process",
]
