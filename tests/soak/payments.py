"""The tutorial's application: payments, and a view of features that is read over Postgres and Redis."""

import time
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime, timedelta
from decimal import Decimal

import redis
from connections import Link, Sql, is_sql_refusal, open_redis, open_sql
from grid import PATIENCE_SECONDS
from ledger import RETENTION_SECONDS, Ledger, Operation, Row, differences
from workload import Context, Workload

_CARDS = [f"c{number}" for number in range(40)]
_DEVICES = ["tv", "car", "ring", "phone", "laptop", "glasses", "terminal"]
_FEATURES = ["sum_short", "count_short", "sum_long", "count_long", "devices", "risk"]
_EPOCH = datetime(1970, 1, 1)
# The grid's time is an estimate of the peers' median, so it may differ a little from this machine's.
_CLOCK_SLACK_SECONDS = 0.5


@dataclass(frozen=True)
class Shape:
    """A table and its windows, in seconds."""

    table: str
    retention: int
    short: int
    long: int
    per_second: int


# Few of the tutorial's rows expire within a run, so most of the load goes to a table whose rows do.
TUTORIAL = Shape("payments", retention=8 * 86_400, short=3_600, long=7 * 86_400, per_second=1)
BRIEF = Shape("taps", retention=RETENTION_SECONDS, short=30, long=240, per_second=8)


def _interval(seconds: int) -> str:
    units = {"DAY": 86_400, "HOUR": 3_600, "MINUTE": 60, "SECOND": 1}
    return next(f"INTERVAL '{seconds // size}' {unit}" for unit, size in units.items() if seconds % size == 0)


def _risk(rows: list[Row]) -> int:
    return sum(int(amount // 1) + len(device) for _, device, amount, _ in rows)


class Payments(Workload):
    def __init__(self, context: Context, shape: Shape) -> None:
        super().__init__(shape.table, context)
        self._shape, self._random = shape, context.random(shape.table)
        self._ledger = Ledger(self.grid.folder / f"ledger-{self.name}.jsonl", shape.retention)
        self._view, self._totals = f"{self.name}_features", f"{self.name}_totals"
        self._create()
        writer, reader = f"{self.name}-writer", f"{self.name}-reader"
        self.grid.create_user(writer, f"write:map:{self.name}")
        self.grid.create_user(reader, f"read:map:{self._view}", "read:map:redis")
        self._writer = Link(open_sql, self.grid, writer, roams=True)
        self._reader = Link(open_sql, self.grid, reader, roams=shape is TUTORIAL)
        self._cache = Link(open_redis, self.grid, reader, roams=shape is TUTORIAL)
        self.add_client("pay", shape.per_second, self._pay)
        self.add_client("read", 1, self._read)

    def _create(self) -> None:
        short, long = (f"ts > NOW() - {_interval(seconds)}" for seconds in (self._shape.short, self._shape.long))
        with open_sql(self.grid, "admin", self.grid.veteran) as db:
            db.execute(f"""
                CREATE TABLE {self.name} (id BIGINT, card TEXT NOT NULL, device TEXT, amount NUMERIC(10, 2),
                                          ts TIMESTAMP DEFAULT NOW())
                WITH ('retention' = '{self._shape.retention} s')""")
            db.execute(f"""
                CREATE MATERIALIZED VIEW {self._view} WITH ('redis.prefix' = '{self.name}:') AS
                SELECT card, SUM(amount) FILTER (WHERE {short}) AS sum_short,
                       COUNT(*) FILTER (WHERE {short}) AS count_short, SUM(amount) AS sum_long, COUNT(*) AS count_long,
                       COUNT(DISTINCT device) AS devices, SUM(risk(device, amount)) AS risk
                FROM {self.name} WHERE {long} GROUP BY card""")
            # This view forgets nothing, so a payment that was lost or repeated at any time still shows at the end.
            db.execute(f"""
                CREATE MATERIALIZED VIEW {self._totals} AS
                SELECT card, COUNT(*) AS n, SUM(id) AS ids, SUM(amount) AS amount, SUM(risk(device, amount)) AS risk
                FROM {self.name} GROUP BY card""")

    def _pay(self) -> bool:
        choose = self._random
        # Some payments are so old that they leave a window within minutes.
        age = max(0, choose.choice([0, self._shape.short, self._shape.long]) - choose.uniform(0, 300))
        ts = _EPOCH + timedelta(milliseconds=int((time.time() - age) * 1000))
        row = (choose.choice(_CARDS), choose.choice(_DEVICES), Decimal(choose.randint(1, 50_000)) / 100, ts)
        with self._writer.use() as db, self._ledger.attempt(row, is_sql_refusal) as number:
            db.execute(f"INSERT INTO {self.name} VALUES (%s, %s, %s, %s, %s)", (number, *row))
        return True

    def _features(self, operations: list[Operation], at: float) -> Row:
        now = _EPOCH + timedelta(seconds=at)
        long = [each.row for each in operations if (now - each.row[3]).total_seconds() < self._shape.long]
        short = [row for row in long if (now - row[3]).total_seconds() < self._shape.short]
        sums = [sum(row[2] for row in rows) for rows in (short, long)]
        return sums[0], len(short), sums[1], len(long), len({row[1] for row in long}), _risk(long)

    def _check(self, db: Sql, cache: redis.Redis, cards: list[str], *, resolved: bool) -> tuple[list[str], list[str]]:
        """Returns the wrong features, and the cards for which more than one answer was right.

        Every feature rises with payments and falls with time. So it is at least that of the payments before the FLUSH
        at the end of the read, and at most that of all payments that may exist at its beginning.
        """
        surely = [each for each in self._ledger.applied() if each.row[0] in cards]
        began = time.time() - _CLOCK_SLACK_SECONDS
        db.execute(f"FLUSH {self._view}")
        wrong, open_cards = [], []
        for card in cards:
            row = db.execute(f"SELECT {', '.join(_FEATURES)} FROM {self._view} WHERE card = %s", (card,)).fetchone()
            fields = cache.hmget(f"{self.name}:{card}", _FEATURES)
            answers = {
                "the view": [value or 0 for value in row or [0] * len(_FEATURES)],
                "the hash": [Decimal(value.decode()) if isinstance(value, bytes) else 0 for value in fields],
            }
            least = self._features([each for each in surely if each.row[0] == card], time.time() + _CLOCK_SLACK_SECONDS)
            possibly = surely if resolved else self._ledger.operations()
            most = self._features([e for e in possibly if e.row[0] == card and e.outcome != "refused"], began)
            for what, values in answers.items():
                if not all(low <= value <= high for low, value, high in zip(least, values, most, strict=True)):
                    wrong.append(f"{what} has {values} for {card}, but should have from {least} to {most}")
            if least != most:
                open_cards.append(card)
        return wrong, open_cards

    def _read(self) -> bool:
        with self._reader.use() as db, self._cache.use() as cache:
            wrong, _ = self._check(db, cache, [self._random.choice(_CARDS)], resolved=False)
        for text in wrong:
            self.journal.fail(f"{self.name}: {text}")
        return True

    def audit(self) -> Iterator[str]:
        veteran = self.grid.veteran
        with open_sql(self.grid, "admin", veteran) as db, open_redis(self.grid, "admin", veteran) as cache:
            query = f"SELECT id, card, device, amount, ts FROM {self.name}"
            yield from self._ledger.reconcile(lambda: [(row[0], row[1:]) for row in db.execute(query)])

            by_card = defaultdict(list)
            for operation in self._ledger.applied():
                by_card[operation.row[0]].append(operation)
            expected = {}
            for card, operations in by_card.items():
                rows = [each.row for each in operations]
                expected[card] = (len(rows), sum(each.id for each in operations), sum(r[2] for r in rows), _risk(rows))
            db.execute(f"FLUSH {self._totals}")
            totals = {row[0]: row[1:] for row in db.execute(f"SELECT * FROM {self._totals}")}
            yield from differences(self._totals, expected, totals)

            # A card is read again until no payment leaves its windows meanwhile, so that one answer is right.
            cards, deadline = _CARDS, time.monotonic() + PATIENCE_SECONDS
            while cards and time.monotonic() < deadline:
                wrong, open_cards = self._check(db, cache, cards[:8], resolved=True)
                yield from wrong
                cards = cards[8:] + ([] if wrong else open_cards)
                time.sleep(0.2 if open_cards else 0)
            if cards:
                yield f"the features of {cards} could not be compared exactly"

    def tamper(self) -> None:
        with open_sql(self.grid, "admin", self.grid.veteran) as db:
            last = self._ledger.applied()[-1]
            db.execute(f"INSERT INTO {self.name} VALUES (%s, %s, %s, %s, %s)", (last.id, *last.row))

    def counts(self) -> dict[str, int]:
        return self._ledger.counts()
