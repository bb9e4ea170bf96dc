"""Keystead's speed as a multiple of another system's. The README and the charts share these."""

import statistics
from collections.abc import Callable
from typing import NamedTuple

from .figures import Figures
from .sections.operations import OVERLOADS


class Headline(NamedTuple):
    section: str
    work: str
    other: str
    ratio: Callable[[Figures], float]


def nexmark(figures: Figures, peers: int) -> dict[str, float]:
    queries = [f"q{number}" for number in range(int(figures.median("queries")))]
    return {query: figures.ratio(f"{query}, Flink", f"{query}, peers {peers}") for query in queries}


def nexmark_mean(figures: Figures, peers: int) -> float:
    return statistics.geometric_mean(nexmark(figures, peers).values())


def gelly(figures: Figures, algorithm: str) -> float:
    """The seconds of Gelly's fastest variant."""
    variants = ["gelly", "gelly-gsa"] if algorithm == "components" else ["gelly"]
    return min(figures.median(f"{algorithm}, {variant}") for variant in variants)


def overload_shares(figures: Figures) -> list[float]:
    """The share of its peak that each load completes."""
    return [figures.ratio(f"{load}, completed", f"{load}, peak") for load in OVERLOADS]


def _of(ours: str, theirs: str) -> Callable[[Figures], float]:
    return lambda figures: figures.ratio(ours, theirs)


def _row(section: str, work: str, other: str, name: str) -> Headline:
    return Headline(section, work, other, _of(f"{name}: Keystead", f"{name}: {other}"))


# The list is fixed, so that a result cannot decide whether it is shown.
HEADLINES = [
    Headline("transactions", "Transfers on three peers", "Ignite", _of("transfer, many", "Ignite, many")),
    Headline("pipeline", "Rolling total", "Flink", _of("peers 1", "Flink")),
    Headline("pipeline", "Rolling total on three peers", "Flink", _of("peers 3", "Flink")),
    Headline("disk", "Rolling total on disk", "Flink", _of("uniform, Keystead", "uniform, Flink")),
    Headline("nexmark", "Nexmark (geometric mean)", "Flink", lambda figures: nexmark_mean(figures, 1)),
    Headline("nexmark", "Nexmark on three peers", "Flink", lambda figures: nexmark_mean(figures, 3)),
    Headline("graphs", "PageRank", "Gelly", lambda it: gelly(it, "pagerank") / it.median("pagerank, keystead-1")),
    Headline(
        "capture",
        "Change capture from PostgreSQL",
        "Debezium",
        _of("PostgreSQL, Keystead, backlog", "PostgreSQL, Debezium, backlog"),
    ),
    Headline(
        "capture",
        "A captured snapshot, beside `COPY TO`",
        "PostgreSQL",
        _of("PostgreSQL, Keystead, snapshot", "PostgreSQL, client, snapshot"),
    ),
    _row("postgres", "Reads by key", "PostgreSQL", "reads by key, prepared"),
    _row("postgres", "Reads by index", "PostgreSQL", "reads by index, prepared"),
    _row("postgres", "Inserts", "PostgreSQL", "inserts, prepared"),
    _row("postgres", "Updates", "PostgreSQL", "updates by key, prepared"),
    _row("redis", "`GET`", "Redis", "one peer, GET, 100000 keys"),
    _row("redis", "`SET`", "Redis", "one peer, SET, 100000 keys"),
    _row("redis", "`ZADD`", "Redis", "sorted set of 100000, ZADD"),
    Headline("bullmq", "BullMQ on three peers", "Redis", _of("Keystead, overall", "Redis, overall")),
]


def headlines(sections: dict[str, Figures]) -> list[tuple[str, str, float | None]]:
    """Each headline's work, other system and ratio. One that was not measured has no ratio."""
    return [(it.work, it.other, it.ratio(sections[it.section]) if it.section in sections else None) for it in HEADLINES]
