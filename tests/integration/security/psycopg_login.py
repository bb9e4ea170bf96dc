"""Logs in over TLS with psycopg, and loses a grant midway. postgres.rs has created the user and the tables.

The argument is the connection string. The grant is revoked between this script's line "ready" and the end of its input.
"""

import sys

import psycopg
from psycopg import errors

LOOKUP = "SELECT pieces FROM stock WHERE item = %s"
JOINED = """SELECT s.pieces FROM ticks AS t
    JOIN stock FOR SYSTEM_TIME AS OF t.seen AS s ON s.item = CASE WHEN t.id >= 0 THEN 'mug' END"""

db = psycopg.connect(sys.argv[1], autocommit=True)
assert db.pgconn.ssl_in_use

try:
    for _ in db.cursor().stream("SELECT id FROM ticks"):
        # This call sends its request without TLS.
        db.cancel()
    raise AssertionError("an endless query has ended")
except errors.QueryCanceled:
    db.close()

db = psycopg.connect(sys.argv[1], autocommit=True)
assert db.execute(LOOKUP, ["mug"], prepare=True).fetchall() == [(3,)]
streaming = psycopg.connect(sys.argv[1], autocommit=True)
rows = streaming.cursor().stream(JOINED)
assert next(rows) == (3,)

print("ready", flush=True)
sys.stdin.readline()

try:
    for _ in rows:
        pass
    raise AssertionError("an endless query has ended")
except errors.InsufficientPrivilege:
    pass
try:
    db.execute(LOOKUP, ["mug"], prepare=True)
    raise AssertionError("a prepared statement has outlived its grant")
except errors.InsufficientPrivilege as error:
    assert "stock" in str(error), error
assert db.execute("SELECT 1").fetchall() == [(1,)]
