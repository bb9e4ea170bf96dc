"""Change capture: a table of PostgreSQL, a view that copies it, and one that adds it up."""

import secrets
import shutil
import time
from collections import Counter
from collections.abc import Iterator

import psycopg
from connections import Link, open_sql
from grid import PATIENCE_SECONDS
from ledger import Row, differences
from network import CLIENTS
from workload import Context, Workload

# Enough keys that most changes are not overwritten before the next audit.
_ORDERS = 2_000
_CUSTOMERS = 30
_SLOTS = 2


class Capture(Workload):
    """Its ledger is the table's expected rows. PostgreSQL has no faults, so every outcome is known."""

    def __init__(self, context: Context, source: str) -> None:
        super().__init__("capture", context)
        self._random = context.random(self.name)
        self._source = psycopg.connect(source, autocommit=True)
        self._orders: dict[int, Row] = {number: (number % _CUSTOMERS, 100, 0) for number in range(0, _ORDERS, 2)}
        self._counts: Counter[str] = Counter()
        self._version = self._captured = 0
        self._create()
        self.grid.create_user("analyst", "read:map:order_copies", "read:map:spending")
        self._reader = Link(open_sql, self.grid, "analyst", roams=True)
        self.add_client("change", 5, self._change)
        self.add_client("read", 0.5, self._read)

    def _create(self) -> None:
        password = secrets.token_hex(12)
        self._source.execute(f"""
            CREATE TABLE orders (id bigint PRIMARY KEY, customer bigint, cents bigint, version bigint);
            CREATE ROLE capture LOGIN REPLICATION PASSWORD '{password}';
            GRANT SELECT ON orders TO capture;
            CREATE PUBLICATION shop FOR TABLE orders WITH (publish_via_partition_root)""")
        with self._source.cursor().copy("COPY orders FROM STDIN") as copy:
            for number, row in self._orders.items():
                copy.write_row((number, *row))
        ca = shutil.copy(self.grid.ca, self.grid.folder / "public")
        with open_sql(self.grid, "admin", self.grid.veteran) as db:
            db.execute(f"CREATE SECRET capture_password AS '{password}'")
            db.execute(f"""
                CREATE TABLE orders (id BIGINT PRIMARY KEY NOT ENFORCED, customer BIGINT, cents BIGINT, version BIGINT)
                WITH ('connector' = 'postgres-cdc', 'hostname' = '{CLIENTS}', 'port' = '{self.grid.ports["source"]}',
                      'username' = 'capture', 'password' = SECRET capture_password, 'database-name' = 'postgres',
                      'table-name' = 'orders', 'debezium.publication.name' = 'shop',
                      'debezium.database.sslmode' = 'verify-full', 'debezium.database.sslrootcert' = '{ca}')""")
            db.execute("CREATE MATERIALIZED VIEW order_copies AS SELECT * FROM orders")
            db.execute("""
                CREATE MATERIALIZED VIEW spending AS
                SELECT customer, COUNT(*) AS n, SUM(cents) AS cents, MAX(version) AS version
                FROM orders GROUP BY customer""")

    def _change(self) -> bool:
        self._version += 1
        number = self._random.randrange(_ORDERS)
        row = (self._random.randrange(_CUSTOMERS), self._random.randint(1, 10_000), self._version)
        if number in self._orders and self._random.random() < 0.5:
            self._source.execute("DELETE FROM orders WHERE id = %s", (number,))
            del self._orders[number]
            self._counts["deletes"] += 1
            return True
        if number in self._orders:
            kind, statement = "updates", "UPDATE orders SET customer = %s, cents = %s, version = %s WHERE id = %s"
        else:
            kind, statement = "inserts", "INSERT INTO orders (customer, cents, version, id) VALUES (%s, %s, %s, %s)"
        self._source.execute(statement, (*row, number))
        self._orders[number] = row
        self._counts[kind] += 1
        return True

    def _read(self) -> bool:
        """Makes progress if a newer change has arrived."""
        with self._reader.use() as db:
            newest = max((version for (version,) in db.execute("SELECT version FROM spending")), default=0)
        before, self._captured = self._captured, max(self._captured, newest)
        return self._captured > before

    def audit(self) -> Iterator[str]:
        stored = {row[0]: row[1:] for row in self._source.execute("SELECT * FROM orders")}
        yield from differences("PostgreSQL", self._orders, stored)
        spending: dict[int, Row] = {}
        for customer, cents, version in self._orders.values():
            n, total, newest = spending.get(customer, (0, 0, 0))
            spending[customer] = (n + 1, total + cents, max(newest, version))

        # FLUSH does not wait for a connector's table.
        deadline = time.monotonic() + PATIENCE_SECONDS / 2
        with open_sql(self.grid, "analyst", self.grid.veteran) as db:
            for view, expected in (("order_copies", self._orders), ("spending", spending)):
                while True:
                    actual = {row[0]: row[1:] for row in db.execute(f"SELECT * FROM {view}")}
                    if actual == expected or time.monotonic() > deadline:
                        break
                    time.sleep(1)
                yield from differences(view, expected, actual)

        query = "SELECT slot_name, pg_current_wal_lsn() - confirmed_flush_lsn FROM pg_replication_slots"
        slots = self._source.execute(query).fetchall()
        if len(slots) != _SLOTS:
            yield f"PostgreSQL has the slots {slots}, but should have {_SLOTS}"
        self._counts["most_slot_lag_bytes"] = max(self._counts["most_slot_lag_bytes"], *(int(s[1] or 0) for s in slots))

    def tamper(self) -> None:
        self.grid.command("delete", "order_copies", str(min(self._orders, key=lambda number: self._orders[number][2])))

    def counts(self) -> dict[str, int]:
        return dict(self._counts)
