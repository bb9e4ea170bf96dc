"""Adds to a Redis stream through redis-py, and reads and follows its table through psycopg. The arguments are URLs."""

import sys
import threading
from contextlib import suppress
from datetime import datetime
from decimal import Decimal
from itertools import islice

import psycopg
import redis

db = psycopg.connect(sys.argv[1], autocommit=True)
cache = redis.Redis.from_url(sys.argv[2])


def refusal(statement: str, *parameters: object) -> str:
    try:
        db.execute(statement, parameters or None)
    except psycopg.Error as error:
        return str(error)
    raise AssertionError(f"{statement} did not fail")


def add(count: int, **options: object) -> None:
    with cache.pipeline() as batch:
        for _ in range(count):
            batch.xadd("pay:in", {"card": "c1", "amount": "1.50", "blob": b"\xff" * 100}, **options)
        batch.execute()


cache.xadd("pay:in", {"card": 'é"', "other": "x"}, id="1000-7")
add(3_000)
writer = threading.Thread(target=lambda: [add(10) for _ in range(50)])
writer.start()
db.execute("""CREATE TABLE pay (card TEXT, amount NUMERIC(6, 2), __id TEXT, __time TIMESTAMP(3))
    WITH ('redis.stream' = 'pay:in')""")
db.execute("CREATE MATERIALIZED VIEW spent AS SELECT card, SUM(amount) AS total FROM pay GROUP BY card")
writer.join()
# These are trimmed before their transaction ends.
add(500, maxlen=1, approximate=False)
cache.xadd("{pay:in}other", {"card": "c1", "amount": "1"})
db.execute("FLUSH")
assert db.execute("SELECT total FROM spent WHERE card = %s", ("c1",)).fetchall() == [(Decimal(6_000),)]
first = db.execute("SELECT * FROM pay WHERE amount IS NULL").fetchall()
assert first == [('é"', None, "1000-7", datetime(1970, 1, 1, 0, 0, 1))], first

with psycopg.connect(sys.argv[1], autocommit=True) as other:
    changes = other.cursor().stream("SUBSCRIBE pay WITHOUT SNAPSHOT")
    assert next(changes)[0] == "live"
    added = cache.xadd("pay:in", {"card": "c2", "amount": "2"}).decode()
    assert next(changes)[:4] == ("insert", "c2", Decimal(2), added)
    changes.close()
    db.execute("FLUSH")
    with other.cursor().copy("COPY (SUBSCRIBE spent) TO STDOUT") as copy:
        snapshot = list(islice(copy.rows(), 4))
        other.cancel()
        with suppress(psycopg.errors.QueryCanceled):
            list(copy.rows())
    assert [row[0] for row in snapshot] == ["upsert"] * 3 + ["live"], snapshot

assert "XADD" in refusal("INSERT INTO pay (card) VALUES ('x')") + refusal("COPY pay FROM STDIN")
assert "cannot have the column `b`" in refusal("CREATE TABLE bad (b BYTEA) WITH ('redis.stream' = 's')")
cache.set("text", "x")
assert "WRONGTYPE" in refusal("CREATE TABLE bad (n INT) WITH ('redis.stream' = 'text')")
db.execute("CREATE TABLE bad (blob TEXT) WITH ('redis.stream' = 'pay:in')")
add(1)
assert "blob" in refusal("SELECT * FROM bad")
db.execute("DROP TABLE pay, bad CASCADE")
add(1)

db.execute("CREATE TABLE t (id INT PRIMARY KEY, s TEXT); CREATE INDEX by_s ON t (s, id)")
indexes = db.execute("SELECT indexdef FROM pg_indexes WHERE tablename = 't' ORDER BY indexname").fetchall()
assert indexes[0] == ("CREATE INDEX by_s ON public.t USING btree (s, id)",) and len(indexes) == 2, indexes
# Cached plans and planned statements alternate within one pipeline and one transaction.
with db.pipeline(), db.transaction():
    cursors = []
    for n in range(20):
        db.execute("INSERT INTO t VALUES (%s, %s)", (n, "x"))
        cursors.append(db.execute("SELECT COUNT(*) FROM t" if n % 3 else "SELECT id FROM t WHERE s = 'x'"))
assert [cursor.fetchone()[0] if n % 3 else cursor.rowcount for n, cursor in enumerate(cursors)] == list(range(1, 21))
with psycopg.connect(sys.argv[1]) as other:
    other.pgconn.prepare(b"deep", b"select oid from pg_catalog.pg_class where oid = 1" + b" notnull" * 19_000)
for zone in ["INTERVAL '+00:00' HOUR TO MINUTE", "'+00:00'", "0", "'GMT'", "LOCAL"]:
    db.execute(f"SET TIME ZONE {zone}")
assert "always UTC" in refusal("SET TIME ZONE INTERVAL '+01:00' HOUR TO MINUTE")
db.execute("CREATE TABLE instants (id INT PRIMARY KEY, seen TIMESTAMPTZ)")
db.execute("SET 'table.local-time-zone' = 'Asia/Kolkata'")
db.execute("INSERT INTO instants VALUES (1, %s)", ("2025-01-01 12:00:00",))
found = db.execute("SELECT seen FROM instants WHERE seen = %s::timestamptz", ("2025-01-01 07:30:00+01",))
assert str(found.fetchone()[0]) == "2025-01-01 12:00:00"
assert "pass it as text" in refusal("SELECT id FROM instants WHERE seen = %s", datetime.now().astimezone())
assert "does not convert" in refusal("COPY instants FROM STDIN")
db.execute("RESET 'table.local-time-zone'")
assert str(db.execute("SELECT seen FROM instants").fetchone()[0]) == "2025-01-01 06:30:00+00:00"
db.execute("SET default_transaction_read_only = on")
assert "read-only" in refusal("INSERT INTO t VALUES (99, 'x')")
