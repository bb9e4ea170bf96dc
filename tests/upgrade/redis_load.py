"""redis-py clients whose every write carries a number, so that the data shows which writes took effect.

A write is never sent twice. One that was acknowledged must be there once, and one without an answer at most once.
"""

import time
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from hashlib import sha1
from typing import Any

import redis
from load import Check, Load
from peers import PATIENCE, Grid, eventually
from redis.backoff import NoBackoff
from redis.exceptions import ClusterDownError, ClusterError, RedisClusterException
from redis.retry import Retry

FAR_FUTURE = 4_000_000_000
DISCONNECTED = (redis.ConnectionError, ClusterError, RedisClusterException)
# Keeps the last five numbers in one list, and moves older ones to another.
SCRIPT = """
if redis.call('RPUSH', KEYS[1], ARGV[1]) > 5 then redis.call('LMOVE', KEYS[1], KEYS[2], 'LEFT', 'RIGHT') end
return redis.call('INCRBY', KEYS[3], ARGV[1])
"""


def connect(grid: Grid, peer: int, kind: Any = redis.Redis, **options: Any) -> Any:
    options = {"password": grid.token, "protocol": 2, "socket_timeout": PATIENCE, **options}
    return kind("127.0.0.1", grid.redis_port(peer), decode_responses=True, retry=Retry(NoBackoff(), 0), **options)


def numbers(texts: Any) -> list[int]:
    return [int(text) for text in texts]


class Keys:
    """One client's keys. `write_KIND` stores a number, and `read_KIND` returns the numbers that are stored."""

    KINDS = ("string", "counter", "hash", "list", "set", "sorted_set", "stream", "expiry", "multi", "script")
    ORDERED = ("string", "list", "stream", "multi", "script")

    def __init__(self, client: Any, prefix: str, end: int = 0) -> None:
        self.client, self.prefix, self.end = client, prefix, end

    def key(self, kind: str, suffix: object = "") -> str:
        return f"{{{self.prefix}:{kind}}}{suffix}"

    def write_string(self, number: int) -> None:
        self.client.append(self.key("string"), f"{number} ")

    def read_string(self) -> list[int]:
        return numbers((self.client.get(self.key("string")) or "").split())

    def write_counter(self, number: int) -> None:
        """Each number has a bit of its own, which a second increment would clear."""
        self.client.incrby(self.key("counter", number // 60), 1 << number % 60)

    def read_counter(self) -> list[int]:
        counters = self.client.mget([self.key("counter", index) for index in range(self.end // 60 + 1)])
        return [number for number in range(60 * len(counters)) if int(counters[number // 60] or 0) >> number % 60 & 1]

    def write_hash(self, number: int) -> None:
        self.client.hincrby(self.key("hash"), str(number), 1)

    def read_hash(self) -> list[int]:
        fields = self.client.hgetall(self.key("hash"))
        return [int(number) for number, times in fields.items() for _ in range(int(times))]

    def write_list(self, number: int) -> None:
        # The padding makes the list span pages.
        self.client.rpush(self.key("list"), f"{number:0100}")

    def read_list(self) -> list[int]:
        return numbers(self.client.lrange(self.key("list"), 0, -1))

    def write_set(self, number: int) -> None:
        assert self.client.sadd(self.key("set"), f"{number:0100}") == 1, f"{number} was in the set already"

    def read_set(self) -> list[int]:
        return numbers(self.client.smembers(self.key("set")))

    def write_sorted_set(self, number: int) -> None:
        self.client.zincrby(self.key("sorted_set"), number + 0.5, f"{number:0100}")

    def read_sorted_set(self) -> list[int]:
        members = self.client.zrange(self.key("sorted_set"), 0, -1, withscores=True)
        found = numbers(member for member, _ in members)
        assert [score for _, score in members] == [number + 0.5 for number in sorted(found)], members
        return found

    def write_stream(self, number: int) -> None:
        self.client.xadd(self.key("stream"), {"number": number})

    def read_stream(self) -> list[int]:
        return numbers(fields["number"] for _, fields in self.client.xrange(self.key("stream")))

    def write_expiry(self, number: int) -> None:
        self.client.set(self.key("brief", number), number, px=3000)
        self.client.set(self.key("expiry", number), number, exat=FAR_FUTURE + number)

    def read_expiry(self) -> list[int]:
        values = self.client.mget([self.key("expiry", number) for number in range(self.end + 1)])
        found = numbers(value for value in values if value is not None)
        pipeline = self.client.pipeline(transaction=False)
        for number in found:
            pipeline.expiretime(self.key("expiry", number))
        assert pipeline.execute() == [FAR_FUTURE + number for number in found], "an expiry time has changed"
        eventually(self.check_expired)
        return found

    def check_expired(self) -> None:
        assert not self.client.exists(*(self.key("brief", number) for number in range(self.end + 1))), "no expiry"

    def write_multi(self, number: int) -> None:
        transaction = self.client.pipeline(transaction=True)
        transaction.rpush(self.key("multi"), number).incrby(self.key("multi", "sum"), number).execute()

    def read_multi(self) -> list[int]:
        found = numbers(self.client.lrange(self.key("multi"), 0, -1))
        assert int(self.client.get(self.key("multi", "sum")) or 0) == sum(found), "a part of a MULTI is missing"
        return found

    def write_script(self, number: int) -> None:
        arguments = [3, *(self.key("script", suffix) for suffix in ("recent", "older", "sum")), number]
        try:
            self.client.evalsha(sha1(SCRIPT.encode()).hexdigest(), *arguments)
        except redis.exceptions.NoScriptError:
            self.client.eval(SCRIPT, *arguments)

    def read_script(self) -> list[int]:
        older, recent = (numbers(self.client.lrange(self.key("script", name), 0, -1)) for name in ("older", "recent"))
        found = older + recent
        is_whole = len(recent) == min(5, len(found)) and int(self.client.get(self.key("script", "sum"))) == sum(found)
        assert is_whole, "a part of a script is missing"
        return found


@dataclass
class Record:
    """What the client knows about one kind of its writes."""

    acknowledged: list[int] = field(default_factory=list)
    unknown: set[int] = field(default_factory=set)

    def check(self, what: str, found: list[int], is_ordered: bool) -> None:
        acknowledged = set(self.acknowledged)
        faults = {
            "repeated": sorted(number for number, times in Counter(found).items() if times > 1),
            "lost": sorted(acknowledged - set(found)),
            "not written": sorted(set(found) - acknowledged - self.unknown),
        }
        assert not any(faults.values()), f"{what}: {faults}"
        in_order = [number for number in found if number in acknowledged] == self.acknowledged
        assert in_order or not is_ordered, f"{what} is out of order: {found}"


class RedisLoad(Load):
    """A plain client that stays with one peer, or without a peer a cluster client."""

    pause = 0.3

    def __init__(self, grid: Grid, peer: int | None) -> None:
        super().__init__(grid, "the Redis cluster client" if peer is None else f"the Redis client of n{peer}")
        self.peer, self.prefix = peer, "cluster" if peer is None else f"plain{peer}"
        self.records = {kind: Record() for kind in Keys.KINDS}
        self.next = 0
        # The consumer group's entries, by their numbers.
        self.delivered: list[int] = []
        self.confirmed = Record()
        self.unanswered_reads = 0
        self.last_success = list(grid.transitions)
        self.client = self.connect(grid)
        self.stream = Keys(self.client, self.prefix).key("stream")
        self.client.xgroup_create(self.stream, "group", mkstream=True)

    def connect(self, grid: Grid) -> Any:
        if self.peer is None:
            return connect(grid, self.next % len(grid.peers), redis.RedisCluster)
        return connect(grid, self.peer % len(grid.peers))

    def round(self) -> bool:
        began, number = list(self.grid.transitions), self.next
        self.next += 1
        try:
            if self.client is None:
                self.client = self.connect(self.grid)
            self.client.exists(self.stream)
            keys = Keys(self.client, self.prefix)
            for kind, record in self.records.items():
                self.write(record, number, partial(getattr(keys, f"write_{kind}"), number))
            self.consume()
        except ClusterDownError:
            return False
        except DISCONNECTED:
            # The loss of another peer must not reach a plain client.
            if not self.grid.has_been_down(self.grid.peers if self.peer is None else [self.peer], self.last_success):
                raise
            self.client = None
            time.sleep(1)
            return False
        except redis.ResponseError as error:
            if not str(error).startswith("KS30") or not self.grid.has_been_down(self.grid.peers, self.last_success):
                raise
            return False
        self.last_success = began
        return True

    def write(self, record: Record, number: int, send: Callable[[], object]) -> None:
        record.unknown.add(number)
        try:
            send()
            record.acknowledged.append(number)
        except ClusterDownError:
            # This reply promises that the command had no effect.
            record.unknown.remove(number)
            raise
        record.unknown.remove(number)

    def consume(self) -> bool:
        """Reads one entry as a member of the group, and leaves every fifth pending. Returns whether there was one."""
        self.unanswered_reads += 1
        reply = self.client.xreadgroup("group", "consumer", {self.stream: ">"}, count=1)
        self.unanswered_reads -= 1
        for entry, fields in reply[0][1] if reply else []:
            number = int(fields["number"])
            self.delivered.append(number)
            if number % 5 != 0:
                self.write(self.confirmed, number, partial(self.client.xack, self.stream, "group", entry))
        return bool(reply)

    def pending(self, client: Any) -> set[int]:
        entries = {entry: int(fields["number"]) for entry, fields in client.xrange(self.stream)}
        pending = client.xpending_range(self.stream, "group", "-", "+", len(entries) + 1)
        assert all(entry["times_delivered"] == 1 for entry in pending), f"{self.name}: delivered twice: {pending}"
        return {entries[entry["message_id"]] for entry in pending}

    def compare(self, client: Any, records: dict[str, Record], end: int) -> dict[str, list[int]]:
        keys = Keys(client, self.prefix, end)
        found = {kind: getattr(keys, f"read_{kind}")() for kind in records}
        for kind, record in records.items():
            record.check(f"the {kind} of {self.name}", found[kind], kind in Keys.ORDERED)
        return found

    def verify(self) -> str:
        self.client = self.connect(self.grid)
        entries = set(self.compare(self.client, self.records, self.next)["stream"])
        while self.consume():
            pass
        assert self.delivered == sorted(set(self.delivered)) or self.records["stream"].unknown, "the group's order"
        assert len(self.delivered) == len(set(self.delivered)), f"{self.name}: delivered twice: {self.delivered}"
        unseen = entries - set(self.delivered)
        assert len(unseen) <= self.unanswered_reads, f"{self.name}: the group has skipped {unseen}"
        self.confirmed.check(f"the group of {self.name}", sorted(entries - self.pending(self.client)), False)
        records = self.records.values()
        acknowledged, unknown = sum(len(r.acknowledged) for r in records), sum(len(r.unknown) for r in records)
        return f"{acknowledged} acknowledged writes are there once, and {unknown} unanswered ones at most once"

    def bracket(self) -> Callable[[], Check]:
        before = {kind: list(record.acknowledged) for kind, record in self.records.items()}
        delivered, confirmed = set(self.delivered), set(self.confirmed.acknowledged)

        def check(end: int, restored: Grid) -> None:
            client, records = self.connect(restored), {}
            for kind, record in self.records.items():
                sent = {number for number in {*record.acknowledged, *record.unknown} if number < end}
                records[kind] = Record(before[kind], sent)
            found = self.compare(client, records, end)
            pending = self.pending(client)
            left = {number for number in delivered if number % 5 == 0}
            assert left <= pending and not confirmed & pending, f"{self.name}: restored as pending: {pending}"

            for kind in Keys.KINDS:
                getattr(Keys(client, self.prefix), f"write_{kind}")(end)
            self.compare(client, {kind: Record([*stored, end]) for kind, stored in found.items()}, end)
            reply = client.xreadgroup("group", "consumer", {self.stream: ">"})
            fresh = set(numbers(fields["number"] for _, fields in reply[0][1]))
            assert end in fresh and not fresh & (delivered | pending), f"{self.name}: the group continues with {fresh}"

        return lambda: partial(check, self.next)
