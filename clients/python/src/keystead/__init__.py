"""A client for the Keystead data grid: maps, tasks, watches, pipelines, tables and SQL. Start with `connect`."""

import pkgutil

from keystead import reports
from keystead.apps import Apps
from keystead.backups import Backups
from keystead.client import Client, connect
from keystead.cluster import Cluster
from keystead.encoding import BYTES, INT, JSON, MSGPACK, TEXT, Codec
from keystead.errors import (
    AuthenticationError,
    ConditionFailedError,
    ConflictError,
    DeadlineExceededError,
    DeniedError,
    ExhaustedError,
    InvalidRequestError,
    KeysteadError,
    NotFoundError,
    OutcomeUnknownError,
    TaskError,
    UnavailableError,
)
from keystead.functions import (
    Function,
    ListState,
    MapState,
    ProcessContext,
    ProcessFunction,
    SqlType,
    Timer,
    Timers,
    ValueState,
    aggregate,
    function,
    process,
)
from keystead.maps import ABSENT, PRESENT, Condition, Entry, HasRevision, HasValue, Map
from keystead.pipelines import Pipeline, PipelineInfo, Stage, State
from keystead.pusher import Pusher
from keystead.savepoints import Savepoints
from keystead.security import Tls
from keystead.sql import Column, Row, SqlResult, SqlSession
from keystead.subscriptions import Output, Subscription
from keystead.tables import Table, TableChange, TableChanges
from keystead.task_context import ReplicatedMap, TaskContext, TaskMap
from keystead.tasks import RefusalError, Task, task
from keystead.transactions import Transaction
from keystead.users import Users
from keystead.watches import Change, Watch

# Without this, the package would hide the modules `keystead.v1.*` that protoc generates elsewhere on the path.
__path__ = pkgutil.extend_path(__path__, __name__)

__all__ = [
    "ABSENT",
    "BYTES",
    "INT",
    "JSON",
    "MSGPACK",
    "PRESENT",
    "TEXT",
    "Apps",
    "AuthenticationError",
    "Backups",
    "Change",
    "Client",
    "Cluster",
    "Codec",
    "Column",
    "Condition",
    "ConditionFailedError",
    "ConflictError",
    "DeadlineExceededError",
    "DeniedError",
    "Entry",
    "ExhaustedError",
    "Function",
    "HasRevision",
    "HasValue",
    "InvalidRequestError",
    "KeysteadError",
    "ListState",
    "Map",
    "MapState",
    "NotFoundError",
    "OutcomeUnknownError",
    "Output",
    "Pipeline",
    "PipelineInfo",
    "ProcessContext",
    "ProcessFunction",
    "Pusher",
    "RefusalError",
    "ReplicatedMap",
    "Row",
    "Savepoints",
    "SqlResult",
    "SqlSession",
    "SqlType",
    "Stage",
    "State",
    "Subscription",
    "Table",
    "TableChange",
    "TableChanges",
    "Task",
    "TaskContext",
    "TaskError",
    "TaskMap",
    "Timer",
    "Timers",
    "Tls",
    "Transaction",
    "UnavailableError",
    "Users",
    "ValueState",
    "Watch",
    "aggregate",
    "connect",
    "function",
    "process",
    "reports",
    "task",
]
