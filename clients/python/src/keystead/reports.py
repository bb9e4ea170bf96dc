"""The results of administrative calls. Points in time are in Unix milliseconds.

A state that is newer than this package is `unknown`.
"""

from dataclasses import dataclass, field
from typing import Literal


@dataclass(frozen=True)
class Member:
    """A member. `trouble` is a fault such as a full disk; `tasks` are those that its program has registered."""

    name: str
    id: str
    address: str
    zone: str | None
    state: Literal["alive", "unreachable", "joining", "draining", "removing", "unknown"]
    leaders: int
    replicas: int
    trouble: str | None
    tasks: tuple[str, ...]


@dataclass(frozen=True)
class Replica:
    """A replica of a partition. `node` and `name` are its member's id and name."""

    replica: int
    node: str
    name: str
    state: Literal["settled", "coming", "leaving", "unknown"]


@dataclass(frozen=True)
class Partition:
    """A partition. `leader` is a member's name, and `under_replicated` counts missing replicas."""

    id: int
    first_slot: int
    last_slot: int
    leader: str | None
    replicas: tuple[Replica, ...]
    term: int
    applied: int
    rows: int
    bytes: int
    under_replicated: int
    parked: bool


@dataclass(frozen=True)
class Explanation:
    """Where a key is stored. `affinity` is the part of it that determines its slot."""

    key: str
    affinity: str
    slot: int
    partition: Partition
    why: tuple[str, ...]


@dataclass(frozen=True)
class Finding:
    """A problem. `kind` is the stable name of the rule that found it."""

    severity: Literal["critical", "warning", "note", "unknown"]
    kind: str
    what: str
    evidence: tuple[str, ...]
    remedy: str
    command: str | None


@dataclass(frozen=True)
class PeerFigures:
    """A peer's load, with sizes in bytes. Unless it `answers`, only `replicas` is known."""

    name: str
    answers: bool
    leaders: int
    replicas: int
    commands_per_second: int
    sync_p99_us: int
    disk_free: int | None
    memory_used: int
    memory_limit: int | None
    clock_offset_ms: int


@dataclass(frozen=True)
class HotKey:
    """A key, escaped and shortened for display, with at least `percent` of its partition's commands."""

    map: str
    key: str
    percent: int


@dataclass(frozen=True)
class BusyPartition:
    """A partition with `percent` of the grid's commands."""

    partition: int
    leader: str
    per_second: int
    percent: int
    keys: tuple[HotKey, ...]


@dataclass(frozen=True)
class Checkup:
    """A diagnosis, with the worst finding first. `replicas` is the number that each partition should have."""

    findings: tuple[Finding, ...]
    partitions: int
    replicas: int
    moving: int
    under_replicated: int
    leaderless: int
    peers: tuple[PeerFigures, ...]
    busiest: tuple[BusyPartition, ...]


@dataclass(frozen=True)
class Move:
    """A partition that moves. `coming`, `leaving` and `sender` are members' names."""

    partition: int
    reason: str
    coming: tuple[str, ...]
    leaving: tuple[str, ...]
    sender: str | None
    step: Literal["following", "copying", "switching", "unknown"]
    bytes_done: int
    bytes_total: int
    bytes_per_second: int
    paused: bool


@dataclass(frozen=True)
class Pause:
    """Who has paused moves, and when."""

    by: str
    since_ms: int
    repairs_too: bool


@dataclass(frozen=True)
class CopyBudget:
    """The limit, if any, of what a peer sends and receives for moves."""

    peer: str
    bytes_per_second: int | None


@dataclass(frozen=True)
class Rebalance:
    """The moves in progress."""

    moves: tuple[Move, ...]
    pause: Pause | None
    budgets: tuple[CopyBudget, ...]


@dataclass(frozen=True)
class PlannedMember:
    """A member before and after a plan. One that `is_away` is treated as dead."""

    id: str
    name: str
    zone: str | None
    is_new: bool
    is_away: bool
    replicas_now: int
    replicas_then: int
    leaders_now: int
    leaders_then: int


@dataclass(frozen=True)
class PlannedMove:
    """A partition that would move. `coming` and `leaving` are members' ids."""

    partition: int
    coming: tuple[str, ...]
    leaving: tuple[str, ...]
    why: str
    bytes: int | None


@dataclass(frozen=True)
class Plan:
    """The moves after those `under_way`. `missing` counts the replicas that no member could take."""

    members: tuple[PlannedMember, ...]
    moves: tuple[PlannedMove, ...]
    under_way: int
    missing: int


@dataclass(frozen=True)
class PartitionChange:
    """A split or a merge."""

    parents: tuple[int, ...]
    children: tuple[int, ...]
    bytes_copied: int
    bytes: int


@dataclass(frozen=True)
class Partitioning:
    """The number of partitions; `left` are still to be replaced. After a `failure` the grid tries again."""

    count: int
    wanted: int
    automatic: bool
    reason: str
    left: int
    obstacle: str | None
    failure: str | None
    changes: tuple[PartitionChange, ...]


@dataclass(frozen=True)
class LostMember:
    """A member that a recovery removes."""

    name: str
    id: str
    away_s: int


@dataclass(frozen=True)
class LostPartition:
    """A partition without a quorum. The member `best` has its log up to `index`; a `torn` copy was incomplete."""

    id: int
    best: str | None
    index: int
    torn: bool


@dataclass(frozen=True)
class Recovery:
    """What has lost its quorum. `meta` is the cluster metadata; `waits_for` says why no recovery can begin."""

    meta_lost: bool
    meta_best: str | None
    members: tuple[LostMember, ...]
    partitions: tuple[LostPartition, ...]
    under_way: int
    waits_for: str | None


@dataclass(frozen=True)
class Identity:
    """The caller. `method` is `anonymous`, `password`, `token` or `certificate`."""

    user: str | None
    grants: tuple[str, ...]
    method: str
    token_id: str | None
    has_users: bool


@dataclass(frozen=True)
class User:
    """A user."""

    name: str
    grants: tuple[str, ...]
    has_password: bool
    created_ms: int


@dataclass(frozen=True)
class Token:
    """A token, without its secret."""

    id: str
    user: str
    name: str
    created_ms: int
    expires_ms: int | None
    revoked_ms: int | None


@dataclass(frozen=True)
class NewToken:
    """A new token. Pass `secret` to `connect`; the grid cannot show it again."""

    token: Token
    secret: str = field(repr=False)


@dataclass(frozen=True)
class Savepoint:
    """A savepoint or checkpoint. With a `problem` it cannot be restored, and only `url` is known.

    `url` has no secret options. `purpose` is `savepoint`, `stop` or `checkpoint`. `states` has the bytes of each
    state, and `sources` the events that each had read.
    """

    url: str
    problem: str | None
    pipeline: str
    kind: str
    purpose: str
    created_ms: int
    partitions: int
    bytes: int
    own_bytes: int
    states: dict[str, int]
    sources: dict[str, int]


@dataclass(frozen=True)
class CheckpointSchedule:
    """A pipeline's periodic checkpoints."""

    interval_ms: int
    directory: str | None
    keep: int


@dataclass(frozen=True)
class Backup:
    """A backup. `url` has no secret options, and `bytes` is the size of the maps' files."""

    url: str
    created_ms: int
    bytes: int
    maps: tuple[str, ...]
    tables: tuple[str, ...]
    pipelines: tuple[str, ...]


@dataclass(frozen=True)
class AppVersion:
    """A deployed file."""

    number: int
    file_name: str
    bytes: int
    sha256: str
    deployed_ms: int


@dataclass(frozen=True)
class FunctionField:
    """A parameter or a result of a SQL function. Of the results, only side outputs have names."""

    name: str
    sql_type: str


@dataclass(frozen=True)
class AppFunction:
    """A SQL function. `retracts` says whether it takes updating input; only an asynchronous one has a `concurrency`."""

    name: str
    kind: Literal["scalar", "table", "aggregate", "process", "unknown"]
    parameters: tuple[FunctionField, ...]
    results: tuple[FunctionField, ...]
    retracts: bool
    concurrency: int | None


@dataclass(frozen=True)
class App:
    """An app, with its oldest version first. It has no `active_version` if users run its workers."""

    name: str
    active_version: int | None
    tasks: tuple[str, ...]
    versions: tuple[AppVersion, ...]
    functions: tuple[AppFunction, ...] = ()


@dataclass(frozen=True)
class AppWorker:
    """An app on one peer, with counts since the peer started.

    `version` gets the new calls, and `problem` says why the wanted version does not run.
    """

    app: str
    peer: str
    version: int | None
    problem: str | None
    calls: int
    failures: int
    call_micros: int
    restarts: int
    log: tuple[str, ...]


@dataclass(frozen=True)
class AppListing:
    """The apps and their workers, except those on the `silent_peers`, which have not answered."""

    apps: tuple[App, ...]
    workers: tuple[AppWorker, ...]
    silent_peers: tuple[str, ...]
