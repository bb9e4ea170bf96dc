"""Uses the tables of schema.sql through Python's drivers. The arguments are the port and the names of checks."""

import asyncio
import signal
import sys
import threading
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from pathlib import Path
from uuid import uuid4

import asyncpg
import duckdb
import duckdb_extension_postgres_scanner
import pandas as pd
import psycopg
import sqlalchemy as sa

ADDRESS = f"me@127.0.0.1:{sys.argv[1]}/keystead"
URL = f"postgresql://{ADDRESS}"
SEEN = datetime(2025, 3, 3, 8, 0, 0, 250000)
ANN = (1, "ann", 1.5, Decimal("10.25"), True, date(1990, 1, 2), SEEN, b"ab", ["a", "b c"])
BOB = (2, "bob", *[None] * 7)


def same(found: object, expected: object, what: str = "") -> None:
    assert found == expected, f"{what}: {found!r} is not {expected!r}"


def reflect(driver: str) -> None:
    engine = sa.create_engine(f"postgresql+{driver}://{ADDRESS}", pool_pre_ping=True)
    inspector = sa.inspect(engine)
    same(inspector.get_schema_names(), ["information_schema", "public"])
    same(sorted(inspector.get_table_names()), ["Visits", "numbers", "people"])
    same((inspector.get_view_names(), inspector.get_materialized_view_names()), (["names"], ["counts"]))
    same((inspector.has_table("people"), inspector.has_table("nobody")), (True, False))
    same(inspector.get_pk_constraint("Visits")["constrained_columns"], ["person", "page"])
    same(inspector.get_sequence_names() + inspector.get_temp_table_names() + inspector.get_indexes("people"), [])
    assert "FROM people" in inspector.get_view_definition("names")
    metadata = sa.MetaData()
    metadata.reflect(engine, views=True)
    people = metadata.tables["people"]
    same([column.name for column in people.c if not column.nullable], ["id", "name"])
    types = ", ".join(column.type.compile(engine.dialect) for column in people.c[2:])
    same(types, "DOUBLE PRECISION, NUMERIC(8, 2), BOOLEAN, DATE, TIMESTAMP(3) WITHOUT TIME ZONE, BYTEA, TEXT[]")
    with engine.begin() as connection, connection.begin_nested():
        query = sa.select(people).where(
            people.c.id.in_([1, 2]), people.c.seen <= SEEN, people.c.balance > Decimal("10.2")
        )
        same(connection.execute(query.order_by(people.c.id).limit(1).offset(0)).all(), [ANN])
    same(sorted(pd.read_sql_table("people", engine, schema="public")["name"]), ["ann", "bob"])
    same(pd.read_sql("SELECT id FROM names WHERE name = %(n)s", engine, params={"n": "bob"})["id"].tolist(), [2])


def check_sqlalchemy() -> None:
    reflect("psycopg")
    reflect("psycopg2")
    with psycopg.connect(URL) as db:
        key = uuid4()
        same(db.execute("SELECT %t::text, %b::text", [key, key]).fetchone(), (str(key), str(key)))


async def use_pool() -> None:
    async with asyncpg.create_pool(URL, min_size=1, max_size=1) as pool:
        same([tuple(row) for row in await pool.fetch("SELECT * FROM people ORDER BY id")], [ANN, BOB])
        for rest, values, expected in [
            ("ORDER BY id LIMIT $1 OFFSET $2", [1, 1], [2]),
            ("WHERE id = ANY($1) ORDER BY id", [[1, 2, None]], [1, 2]),
            ("WHERE id = ANY($1)", [[]], []),
            ("WHERE id = ANY($1)", [None], []),
            ("WHERE id <> ALL($1)", [[1]], [2]),
            ("WHERE id <> ALL($1)", [[1, None]], []),
            ("WHERE name = ANY($1::text[])", [["bob", 'x,"y']], [2]),
            ("WHERE $1 = ANY(tags)", ["b c"], [1]),
            ("WHERE id IN ($1, $2) AND name LIKE $3", [1, 2, "a%"], [1]),
            ("WHERE score BETWEEN $1 AND $2 AND $3", [1, 2.5, True], [1]),
            ("WHERE balance > $1 AND born = $2 AND photo = $3", [Decimal("10.249"), ANN[5], b"ab"], [1]),
            ("WHERE seen = $1::timestamptz", [SEEN.replace(tzinfo=UTC)], [1]),
            ("WHERE seen + $1::interval > $2", [timedelta(hours=1), SEEN], [1]),
            ("WHERE ($1::int8 IS NULL OR id = $1) AND id + $2 = 5", [None, 3], [2]),
            ("WHERE COALESCE(score, $1) = 7 AND LEFT(name, $2) = 'bo'", [7, 2], [2]),
            ("WHERE id IN (SELECT id FROM names WHERE id > $1)", [1], [2]),
            ("WHERE $1 BETWEEN id AND 5", [1], [1]),
            ("GROUP BY id HAVING SUM(score) > $1", [1], [1]),
        ]:
            same([row[0] for row in await pool.fetch(f"SELECT id FROM people {rest}", *values)], expected, rest)
        same(await pool.fetchval("SELECT balance * $1 FROM people WHERE id = 1", Decimal("1.5")), Decimal("15.375"))
        same(await pool.fetchval("SELECT $1::int + 1", 2), 3)
        same(await pool.fetchval("SELECT n FROM numbers WHERE n = ANY($1) AND n > $2", [1, 3], 1), 3)
        same(await pool.fetchval("SELECT typname FROM pg_type WHERE oid = $1", 20), "int8")
        async with pool.acquire() as connection, connection.transaction(readonly=True), connection.transaction():
            same([row[0] async for row in connection.cursor("SELECT id FROM people ORDER BY id", prefetch=1)], [1, 2])


def check_asyncpg() -> None:
    asyncio.run(use_pool())


def check_duckdb() -> None:
    extension = next(Path(duckdb_extension_postgres_scanner.__file__).parent.rglob("*.duckdb_extension"))
    db = duckdb.connect(config={"autoinstall_known_extensions": False})
    db.execute(f"LOAD '{extension}'; ATTACH '{URL}' AS grid (TYPE postgres)")
    same([row[2] for row in db.sql("SHOW ALL TABLES").fetchall()], ["Visits", "counts", "names", "numbers", "people"])
    same(db.sql("SELECT * FROM grid.people ORDER BY id").fetchall(), [ANN, BOB])
    same(db.sql("SELECT COUNT(*) FROM grid.people").fetchall(), [(2,)])
    same(db.sql("SELECT id FROM grid.names WHERE name = 'bob' AND id > 1").fetchall(), [(2,)])
    same(db.sql("SELECT id FROM grid.people WHERE seen > '2025-01-01' AND balance < 11 AND active").fetchall(), [(1,)])
    same(db.sql("FROM postgres_query('grid', 'SELECT MAX(id) AS most FROM people')").fetchall(), [(2,)])


def check_copy() -> None:
    with psycopg.connect(URL) as db:
        awkward = """(SELECT E'a\\tb\\\\' AS a, '' AS b, CAST(NULL AS int) AS c, 'x,"y"' AS d)"""
        for statement, expected in [
            (f"{awkward} TO STDOUT", b'a\\tb\\\\\t\t\\N\tx,"y"\n'),
            (f"{awkward} TO STDOUT (FORMAT csv, HEADER)", b'a,b,c,d\na\tb\\,"",,"x,""y"""\n'),
            (f"{awkward} TO STDOUT WITH CSV DELIMITER AS ';' NULL 'nil'", b'a\tb\\;;nil;"x,""y"""\n'),
            ('"Visits" (hits, page) TO STDOUT CSV HEADER', b"hits,page\n"),
        ]:
            with db.cursor().copy(f"COPY {statement}") as copy:
                same(b"".join(copy), expected, statement)


def refusal(db: psycopg.Connection, query: str) -> str | None:
    try:
        db.execute(query)
    except psycopg.Error as error:
        return error.sqlstate
    return None


def check_limits() -> None:
    """Only Keystead has these."""
    with psycopg.connect(URL, autocommit=True) as db:
        doubled = "WITH RECURSIVE r(x) AS (SELECT {} UNION ALL SELECT x || x FROM r) SELECT count(*) FROM r"
        quantified = f"{'(' * 22}TRUE{' <> ANY(ARRAY[TRUE]))' * 22}"
        chained = ", ".join(f"t{n + 1} AS (SELECT * FROM t{n})" for n in range(1900))
        for query, expected in [
            (doubled.format("version()"), "54000"),
            (doubled.format("current_schemas(true)"), "54000"),
            ("SELECT * FROM pg_attribute a, pg_attribute b, pg_attribute c", "54000"),
            (f"SELECT version(), {'(' * 5000}1{')' * 5000}", "54001"),
            (f"SELECT version(), 1{' + 1' * 9000}", "54001"),
            (f"SELECT version(), sum(1{' + 1' * 9000})", "54001"),
            (f"SELECT version(){' UNION SELECT 1' * 6000}", "54001"),
            (f"SELECT 1 FROM pg_am{', pg_am' * 3000}", "54001"),
            (f"SELECT version(){', 1' * 20000}", "54001"),
            (f"WITH t0 AS (SELECT version()), {chained} SELECT * FROM t1900", None),
            (f"SELECT {quantified}", "54000"),
            (f"SELECT version(), 1.5, {quantified}", "54000"),
            ("SELECT * FROM pg_class, people", "0A000"),
        ]:
            same(refusal(db, query), expected, query[:80])
        threading.Timer(2, db.cancel).start()
        same(refusal(db, "SELECT count(*) FROM pg_attribute a, pg_attribute b, pg_attribute c, pg_class"), "57014")


def check_rollback() -> None:
    """Only Keystead warns."""
    with psycopg.connect(URL, autocommit=True) as db:
        notices = []
        db.add_notice_handler(lambda notice: notices.append(notice.severity))
        write = "CREATE TEMPORARY VIEW IF NOT EXISTS mine AS SELECT 1 AS one"
        for script, warnings in [
            ("BEGIN; SELECT 1; ROLLBACK", 0),
            (f"BEGIN; {write}; ABORT", 1),
            (f"BEGIN; {write}; SAVEPOINT a; ROLLBACK TO a; COMMIT", 0),
            (f"BEGIN; SAVEPOINT a; {write}; ROLLBACK TO a; ROLLBACK", 2),
        ]:
            notices.clear()
            db.execute(script)
            same(notices, ["WARNING"] * warnings, script)


def answers(db: psycopg.Connection, cases: list[tuple[str, list]]) -> None:
    """Reports all that differ."""
    found = [(query, refusal(db, query) or db.execute(query, prepare=True).fetchall(), rows) for query, rows in cases]
    same([case for case in found if case[1] != case[2]], [])


def check_catalogue() -> None:
    """Privileges of other names on a grid without users, the list of functions, and results without rows."""
    with psycopg.connect(URL, autocommit=True) as db:
        cases = [
            ("SELECT has_table_privilege('bob', 'people', 'insert') FROM pg_am LIMIT 1", [(True,)]),
            ("SELECT has_schema_privilege('bob', 'public', 'usage') FROM pg_am LIMIT 1", [(True,)]),
            ("SELECT has_database_privilege('bob', oid, 'create') FROM pg_database LIMIT 1", [(True,)]),
            ("SELECT proname, oid FROM pg_proc WHERE oid = 'now'::regproc", [("now", 1299)]),
            (
                "SELECT routine_schema, parameter_name FROM information_schema.routines"
                " JOIN information_schema.parameters USING (specific_name)"
                " WHERE routine_name = 'upper' AND is_deterministic = 'YES' AND parameter_mode = 'IN'",
                [("public", "str")],
            ),
            ("SELECT count(*) > 300.5 FROM information_schema.routines", [(True,)]),
            ("SELECT version(), * FROM people ORDER BY id LIMIT 0", []),
            ("SELECT version(), id FROM people WHERE 1 = 0", []),
        ]
        answers(db, cases)


def check_shadowing() -> None:
    """In PostgreSQL the catalogue comes first."""
    with psycopg.connect(URL, autocommit=True) as db:
        db.execute("CREATE TEMPORARY VIEW pg_stats AS SELECT 7 AS x")
        cases = [
            ("SELECT * FROM pg_stats", [(7,)]),
            ("SELECT x FROM people, pg_stats WHERE id = 1", [(7,)]),
            ("SELECT * FROM pg_catalog.pg_stats", []),
            ("SELECT attname FROM pg_attribute WHERE attrelid = 'pg_stats'::regclass", [("x",)]),
            ("WITH pg_user AS (SELECT MAX(id) FROM people) SELECT * FROM pg_user", [(2,)]),
            ("SELECT a FROM (SELECT MAX(id) FROM people) format_type(a)", [(2,)]),
        ]
        answers(db, cases)
        same(db.execute("SELECT x FROM pg_stats WHERE x = ANY(%s)", ["{7}"]).fetchall(), [(7,)])
        same(refusal(db, "SELECT version() FROM pg_stats"), "0A000")


signal.alarm(600)
for name in sys.argv[2:]:
    globals()[f"check_{name}"]()
