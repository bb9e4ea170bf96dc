"""The sections in the order of the page."""

from collections.abc import Callable
from typing import NamedTuple

from ..run import Run
from . import clients, grids, operations, pipelines, sql


class Section(NamedTuple):
    measure: Callable[[Run], None]
    # An estimate for the full scale on two cores.
    minutes: int


SECTIONS = {
    "maps": Section(grids.maps, 25),
    "partitions": Section(grids.partitions, 8),
    "transactions": Section(grids.transactions, 12),
    "bullmq": Section(clients.bullmq, 3),
    "pipeline": Section(pipelines.rolling_total, 3),
    "latency": Section(pipelines.latency, 4),
    "disk": Section(pipelines.disk, 15),
    "nexmark": Section(sql.nexmark, 60),
    "over": Section(sql.over, 1),
    "graphs": Section(pipelines.graphs, 10),
    "capture": Section(sql.capture, 8),
    "functions": Section(pipelines.functions, 6),
    "postgres": Section(clients.postgres, 6),
    "redis": Section(clients.redis, 5),
    "failover": Section(operations.failover, 5),
    "overload": Section(operations.overload, 5),
    "backup": Section(operations.backup, 2),
    "tls": Section(operations.tls, 4),
}
