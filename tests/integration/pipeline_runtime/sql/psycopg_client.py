"""Uses a peer through psycopg. The argument is its URL; postgres.rs has created the tables."""

import os
import signal
import sys
from datetime import date, datetime
from decimal import Decimal

import psycopg

signal.alarm(120)
db = psycopg.connect(sys.argv[1])
notices = []
db.add_notice_handler(lambda notice: notices.append(notice.message_primary))

hostile = "'); DROP TABLE stock; --"
rows = [("mug", 3, Decimal("9.50"), datetime(2025, 3, 3, 8, 0, 0, 250000)), (hostile, None, Decimal("0.05"), None)]
db.cursor().executemany("INSERT INTO stock VALUES (%s, %s, %s, %s)", rows)
db.commit()
assert notices == [], notices

for binary in (False, True):
    for prepare in (False, True):
        for row in rows:
            found = db.execute("SELECT * FROM stock WHERE item = %s", [row[0]], binary=binary, prepare=prepare).fetchall()
            assert found == [row], found
    values = (True, -70000, 2**40, 1.5, Decimal("-0.012"), "{é}", b"\0\xff", date(1969, 12, 31), None)
    marks = ", ".join(["%b" if binary else "%t"] * len(values))
    found = db.execute(f"SELECT {marks}", values, binary=binary).fetchone()
    assert found == values, found

assert db.execute("SELECT SUM(id) FROM numbers WHERE id > %s", ["1"]).fetchall() == [(9,)]
assert db.execute("SHOW TABLES").fetchall() == [("numbers",), ("stock",), ("ticks",)]
listed = "SELECT column_name FROM information_schema.columns WHERE table_name = %s"
assert db.execute(listed, ["ticks"]).fetchall() == [("n",)]
nested = "SELECT length(table_name) AS n FROM information_schema.tables WHERE table_name = 'ticks'"
for _ in range(3):
    nested = f"SELECT n + n AS n FROM ({nested})"
assert db.execute(nested).fetchall() == [(40,)]

db.pgconn.prepare(b"named", b"SELECT item, pieces + 1 AS more FROM stock WHERE pieces > $1")
described = db.pgconn.describe_prepared(b"named")
assert (described.nparams, described.nfields, described.fname(1)) == (1, 2, b"more"), described.error_message
assert described.param_type(0) == psycopg.postgres.types["int4"].oid
assert db.pgconn.exec_prepared(b"named", [b"2"]).get_value(0, 1) == b"4"

try:
    db.execute("SELECT 1 / (pieces - 3) FROM stock WHERE price > %s", [1])
    sys.exit("no error")
except psycopg.DataError as error:
    assert "zero" in str(error), error
db.rollback()

try:
    for at, (change, _) in enumerate(db.cursor().stream("SELECT COUNT(*) FROM ticks")):
        assert change in ("+I", "-U", "+U"), change
        if at == 3:
            db.cancel()
    sys.exit("the endless query ended")
except psycopg.errors.QueryCanceled:
    db.rollback()
assert db.execute("SELECT 1").fetchone() == (1,)

# Disappears in the middle of a query that sends nothing more.
silent = db.cursor().stream("SELECT n FROM ticks WHERE n = 7 UNION ALL SELECT 1")
next(silent)
os._exit(0)

with psycopg.connect(sys.argv[1], autocommit=True) as other:
    other.execute("CREATE DATABASE d; CREATE TABLE place AS SELECT 1 AS n; CREATE TABLE d.place AS SELECT 2 AS n")
    for database, n in (("d", 2), ("default_database", 1), ("d", 2)):
        other.execute(f"USE {database}")
        assert other.execute("SELECT n FROM place", prepare=True).fetchall() == [(n,)]
