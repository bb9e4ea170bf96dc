"""The client for asyncio. Start with `connect`. Codecs, conditions, results and errors are those of `keystead`."""

from keystead.aio._scans import Scan
from keystead.aio.apps import Apps
from keystead.aio.backups import Backups
from keystead.aio.client import Client, connect
from keystead.aio.cluster import Cluster
from keystead.aio.maps import Map
from keystead.aio.pipelines import Pipeline, State
from keystead.aio.pusher import Pusher
from keystead.aio.savepoints import Savepoints
from keystead.aio.sql import SqlResult, SqlSession
from keystead.aio.subscriptions import Subscription
from keystead.aio.tables import Table, TableChanges
from keystead.aio.transactions import Transaction
from keystead.aio.users import Users
from keystead.aio.watches import Watch

__all__ = [
    "Apps",
    "Backups",
    "Client",
    "Cluster",
    "Map",
    "Pipeline",
    "Pusher",
    "Savepoints",
    "Scan",
    "SqlResult",
    "SqlSession",
    "State",
    "Subscription",
    "Table",
    "TableChanges",
    "Transaction",
    "Users",
    "Watch",
    "connect",
]
