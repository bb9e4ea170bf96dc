"""SQL jobs with windows, joins and top-N over files that keep arriving, and the same results in plain Python."""

import shutil
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable
from datetime import datetime, timedelta
from functools import partial
from pathlib import Path
from typing import NamedTuple

import psycopg
from load import Check, Load
from peers import PATIENCE, Grid, eventually, unquoted

CUSTOMERS = 10
# An order is paid this many batches later, so a join always has rows that wait.
DELAY = 5
# A restored grid lacks the files of these first batches, so its results can only come from the saved state.
EARLY = 8
Results = dict[str, list[str]]

WATCHED = "'connector' = 'filesystem', 'format' = 'csv', 'source.monitor-interval' = '200 ms'"
SOURCES = f"""
CREATE TABLE orders (id BIGINT, customer INT, item STRING, amount BIGINT, placed TIMESTAMP(3),
  WATERMARK FOR placed AS placed - INTERVAL '1' SECOND) WITH ({WATCHED}, 'path' = 'in/orders');
CREATE TABLE payments (order_id BIGINT, fee BIGINT) WITH ({WATCHED}, 'path' = 'in/payments');
CREATE TABLE customers (id INT, town STRING) WITH ({WATCHED}, 'path' = 'in/customers');
"""
VIEWS = """
CREATE MATERIALIZED VIEW stock AS
  SELECT item, COUNT(*) AS pieces, COUNT(DISTINCT amount) AS prices, MIN(id) AS earliest FROM orders GROUP BY item;
CREATE MATERIALIZED VIEW largest AS SELECT item, place, id FROM (
  SELECT *, ROW_NUMBER() OVER (PARTITION BY item ORDER BY amount DESC, id) AS place FROM orders) WHERE place <= 3;
"""


def sinks(job: str) -> str:
    window = "opened STRING, item STRING, pieces BIGINT, total BIGINT, PRIMARY KEY (opened, item) NOT ENFORCED"
    return f"""
    CREATE TABLE {job}_minutes ({window}) WITH ('connector' = 'keystead');
    CREATE TABLE {job}_days ({window}) WITH ('connector' = 'keystead');
    CREATE TABLE {job}_top (place BIGINT PRIMARY KEY NOT ENFORCED, customer INT, total BIGINT)
      WITH ('connector' = 'keystead');
    CREATE TABLE {job}_paid (id BIGINT, town STRING, net BIGINT) WITH ('connector' = 'filesystem', 'format' = 'csv',
      'path' = 'out/{job}', 'sink.rolling-policy.rollover-interval' = '2 s');
    """


def statement(job: str) -> str:
    def window(unit: str) -> str:
        return f"""SELECT DATE_FORMAT(window_start, 'dd HH:mm'), item, COUNT(*), SUM(amount)
          FROM TABLE(TUMBLE(TABLE orders, DESCRIPTOR(placed), INTERVAL '1' {unit}))
          GROUP BY window_start, window_end, item"""

    return f"""
    SET 'pipeline.name' = '{job}';
    EXECUTE STATEMENT SET BEGIN
      INSERT INTO {job}_minutes {window("MINUTE")};
      INSERT INTO {job}_days {window("DAY")};
      INSERT INTO {job}_top SELECT place, customer, total FROM (
        SELECT *, ROW_NUMBER() OVER (ORDER BY total DESC, customer) AS place
        FROM (SELECT customer, SUM(amount) AS total FROM orders GROUP BY customer)) WHERE place <= 3;
      INSERT INTO {job}_paid SELECT o.id, c.town, o.amount - p.fee
        FROM orders o JOIN payments p ON p.order_id = o.id JOIN customers c ON c.id = o.customer;
    END
    """


class Order(NamedTuple):
    id: int
    customer: int
    item: str
    amount: int
    placed: datetime


def batch(number: int, days_later: int = 0) -> list[Order]:
    """One order of each customer."""
    start = datetime(2024, 1, 1 + days_later)
    return [
        Order(id, id % CUSTOMERS, f"item{id % 7}", 1 + id * id * 7919 % 1009, start + timedelta(seconds=id))
        for id in range(CUSTOMERS * number, CUSTOMERS * (number + 1))
    ]


def fee(order: Order) -> int:
    return order.id % 3


def town(customer: int) -> str:
    return f"town{customer % 4}"


def lines(rows: Iterable[Iterable[object]]) -> list[str]:
    return sorted(",".join(map(str, row)) for row in rows)


def closed_windows(orders: list[Order], size: timedelta) -> list[str]:
    watermark, amounts = orders[-1].placed - timedelta(seconds=1), defaultdict(list)
    for order in orders:
        opened = order.placed - (order.placed - datetime.min) % size
        if opened + size <= watermark:
            amounts[f"{opened:%d %H:%M}", order.item].append(order.amount)
    return lines((*key, len(values), sum(values)) for key, values in amounts.items())


def job_results(orders: list[Order], job: str) -> Results:
    totals: Counter[int] = Counter()
    for order in orders:
        totals[order.customer] += order.amount
    top = sorted(totals.items(), key=lambda entry: (-entry[1], entry[0]))[:3]
    return {
        f"{job}_minutes": closed_windows(orders, timedelta(minutes=1)),
        f"{job}_days": closed_windows(orders, timedelta(days=1)),
        f"{job}_top": lines((place, *entry) for place, entry in enumerate(top, 1)),
        f"{job}_paid": lines((o.id, town(o.customer), o.amount - fee(o)) for o in orders[: -DELAY * CUSTOMERS]),
    }


def view_results(orders: list[Order]) -> Results:
    items = defaultdict(list)
    for order in sorted(orders, key=lambda order: (-order.amount, order.id)):
        items[order.item].append(order)
    return {
        "stock": lines(
            (item, len(its), len({o.amount for o in its}), min(o.id for o in its)) for item, its in items.items()
        ),
        "largest": lines((item, place, o.id) for item, its in items.items() for place, o in enumerate(its[:3], 1)),
    }


def published_lines(grid: Grid, sink: str) -> list[str]:
    files = (grid.folder / "out" / sink).glob("[!._]*")
    return sorted(line for file in files for line in unquoted(file.read_text()))


def read(grid: Grid, program: Path, table: str) -> list[str]:
    if table.endswith("_paid"):
        return published_lines(grid, table.removesuffix("_paid"))
    return sorted(grid.sql(program, f"SELECT * FROM {table}"))


def compare(grid: Grid, program: Path, expected: Results, optional: Results | None = None) -> None:
    """Waits until each table has the expected rows and no others, once each. It may lack those in `optional`."""

    def check(table: str) -> None:
        found, wanted = Counter(read(grid, program, table)), Counter(expected[table])
        missing, surplus = list(wanted - found - Counter((optional or {}).get(table))), list(found - wanted)
        assert not missing and not surplus, (
            f"{table} lacks {len(missing)} rows {missing[:5]}, and has {len(surplus)} wrong ones {surplus[:5]}"
        )

    for table in expected:
        eventually(partial(check, table))


class SqlLoad(Load):
    """Feeds the views, the job `report`, and the copies of it that `launch` starts later."""

    pause = 1.0

    def __init__(self, grid: Grid) -> None:
        super().__init__(grid, "the SQL jobs")
        self.orders: list[Order] = []
        self.jobs: list[str] = []
        for source in ("orders", "payments", "customers"):
            (grid.folder / "in" / source).mkdir(parents=True)
        self.arrive("customers", 0, [(customer, town(customer)) for customer in range(CUSTOMERS)])
        for _ in range(EARLY):
            self.round()
        grid.sql(grid.old, SOURCES + VIEWS)
        self.launch("report", grid.old)
        compare(grid, grid.old, self.expected())
        # Results for a later batch show that the sources have left the early files behind.
        self.round()
        compare(grid, grid.old, self.expected())

    def launch(self, job: str, program: Path, peer: int | None = None) -> None:
        self.grid.sql(program, sinks(job) + statement(job), peer)
        self.jobs.append(job)

    def confirm_released_job(self, grid: Grid) -> None:
        """Follows the changelog: an insert of 0.1.1 continues when its statement is run again."""
        if not grid.release.has_tables:
            grid.sql(grid.new, statement("report"))

    def arrive(self, source: str, number: int, rows: Iterable[Iterable[object]]) -> None:
        draft = self.grid.folder / "in" / source / ".draft"
        draft.write_text("".join(",".join(map(str, row)) + "\n" for row in rows))
        draft.rename(draft.with_name(f"{number:05}.csv"))

    def round(self, days_later: int = 0) -> bool:
        number = len(self.orders) // CUSTOMERS
        self.orders = self.orders + batch(number, days_later)
        self.arrive("orders", number, self.orders[-CUSTOMERS:])
        if number >= DELAY:
            self.arrive("payments", number, [(order.id, fee(order)) for order in batch(number - DELAY)])
        return True

    def expected(self) -> Results:
        results = view_results(self.orders)
        for job in self.jobs:
            results |= job_results(self.orders, job)
        return results

    def verify(self) -> str:
        # Closes the window of a day, which has been open throughout.
        self.round(days_later=1)
        expected = self.expected()
        assert all(expected.values())
        compare(self.grid, self.grid.new, expected)
        return f"{len(self.orders)} orders give the {sum(map(len, expected.values()))} rows of a recomputation"

    def copy_input(self, restored: Grid) -> None:
        """Gives another grid the files that a restored job may still need."""
        shutil.copytree(self.grid.folder / "in", restored.folder / "in")
        for source in ("orders", "payments"):
            for number in range(EARLY):
                (restored.folder / "in" / source / f"{number:05}.csv").unlink(missing_ok=True)

    def published(self, tables: Iterable[str]) -> Results:
        return {table: read(self.grid, self.grid.current, table) for table in tables}

    def bracket(self) -> Callable[[], Check]:
        tables = list(self.expected())

        def check(published: Results, restored: Grid) -> None:
            expected = self.expected()
            compare(restored, restored.new, {table: expected[table] for table in tables}, published)

        # A backup has the maps, but not the files that were written before it.
        return lambda: partial(check, self.published(table for table in tables if table.endswith("_paid")))


class PostgresLoad(Load):
    """Reads a job's windows through each peer in turn. Every row must be right, and none may disappear."""

    pause = 0.5

    def __init__(self, sql: SqlLoad) -> None:
        super().__init__(sql.grid, "the Postgres client")
        self.sql, self.turn = sql, 0
        self.seen: set[str] = set()

    def round(self) -> bool:
        self.turn += 1
        began, peer = list(self.grid.transitions), self.turn % len(self.grid.peers)
        try:
            with connect(self.grid, peer, "+token", self.grid.token) as connection:
                rows = lines(connection.execute("SELECT * FROM report_minutes WHERE pieces > %s", [0]))
        except psycopg.errors.SerializationFailure as error:
            self.grid.faults.append(f"n{peer} fails a query that needs no snapshot: {error}")
            return False
        except psycopg.Error as error:
            if self.grid.has_been_down([peer], began) and isinstance(error, psycopg.OperationalError):
                return False
            raise
        wrong = Counter(rows) - Counter(closed_windows(self.sql.orders, timedelta(minutes=1)))
        assert not wrong and self.seen <= set(rows), f"n{peer} gives {list(wrong)}, and lacks {self.seen - set(rows)}"
        self.seen = set(rows)
        return True

    def verify(self) -> str:
        assert self.round() and self.seen == set(self.sql.expected()["report_minutes"]), "Postgres lacks windows"
        return f"{self.rounds} queries gave only right rows"


def connect(grid: Grid, peer: int, user: str, password: str | None) -> psycopg.Connection[tuple[object, ...]]:
    port = grid.postgres_port(peer)
    return psycopg.connect(host="127.0.0.1", port=port, user=user, password=password, connect_timeout=PATIENCE)
