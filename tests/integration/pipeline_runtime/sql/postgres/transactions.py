"""Interleaves the transactions of several psycopg connections. The first argument is the peer's URL."""

import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import psycopg
from psycopg.pq import TransactionStatus

one, two, db = (psycopg.connect(sys.argv[1], autocommit=True) for _ in range(3))
notices = []
one.add_notice_handler(lambda notice: notices.append(notice.message_primary))
ACCOUNTS = [(number, f"owner {number % 10}", 100) for number in range(40)]
SUM = "SELECT count(*), sum(balance) FROM accounts"


def rows(session: psycopg.Connection, query: str) -> list[tuple]:
    return session.execute(query).fetchall()


def state(work: Callable, *arguments: object) -> str | None:
    try:
        work(*arguments)
    except psycopg.Error as error:
        return error.sqlstate
    return None


def same(found: object, expected: object) -> None:
    assert found == expected, (found, expected)


def own_writes_are_seen_only_by_their_session() -> None:
    one.execute("BEGIN")
    one.execute("INSERT INTO accounts VALUES (100, 'owner 1', 5); UPDATE accounts SET balance = 6 WHERE id = 100")
    one.execute("UPDATE accounts SET owner = 'owner 2' WHERE id = 1; DELETE FROM accounts WHERE id = 11")
    one.execute("INSERT INTO log VALUES ('a'), ('b')")
    by_index = "SELECT id FROM accounts WHERE owner = 'owner 1' ORDER BY id"
    same(rows(one, by_index), [(21,), (31,), (100,)])
    same(rows(one, by_index + " LIMIT 1"), [(21,)])
    same(rows(one, "SELECT balance FROM accounts WHERE id IN (11, 100)"), [(6,)])
    same((rows(one, SUM), rows(one, "SELECT * FROM log")), ([(40, 3906)], [("a",), ("b",)]))
    same((rows(two, SUM), rows(two, "SELECT * FROM log")), ([(40, 4000)], []))
    one.execute("COMMIT")
    same((rows(two, SUM), rows(two, by_index)), ([(40, 3906)], [(21,), (31,), (100,)]))
    same(rows(two, "SELECT * FROM log"), [("a",), ("b",)])


def an_index_finds_own_rows_as_they_change() -> None:
    one.execute("BEGIN")
    for statement, expected in [
        ("INSERT INTO accounts VALUES (100, 'a', 1)", [100]),
        ("UPDATE accounts SET owner = 'a' WHERE id = 1; SAVEPOINT s", [1, 100]),
        ("UPDATE accounts SET owner = 'b' WHERE owner = 'a'; INSERT INTO accounts VALUES (101, 'a', 1)", [101]),
        ("ROLLBACK TO s; INSERT INTO accounts VALUES (102, 'a', 1)", [1, 100, 102]),
    ]:
        one.execute(statement)
        same([row[0] for row in rows(one, "SELECT id FROM accounts WHERE owner = 'a' ORDER BY id")], expected)
    one.execute("ROLLBACK")


def rollbacks_undo_rows_and_an_error_aborts_the_block() -> None:
    one.execute(
        "BEGIN; DELETE FROM accounts WHERE id = 0; SAVEPOINT a; TRUNCATE accounts; INSERT INTO log VALUES ('x')"
    )
    same(rows(one, SUM), [(0, None)])
    one.execute("ROLLBACK TO a")
    same(state(one.execute, "INSERT INTO accounts VALUES (200, 'new', 1), (1, 'old', 1)"), "23505")
    same((one.info.transaction_status, state(one.execute, "SELECT 1")), (TransactionStatus.INERROR, "25P02"))
    same(state(one.execute, "ROLLBACK TO b"), "3B001")
    one.execute("ROLLBACK TO a; COMMIT")
    same((rows(two, SUM), rows(two, "SELECT * FROM log")), ([(39, 3900)], []))
    for first, second in [("DELETE FROM accounts", "SELECT 1 / 0"), ("SELECT 1 / 0", "DELETE FROM accounts")]:
        one.execute("BEGIN")
        assert [state(one.execute, first), state(one.execute, second)][1] in ("22000", "25P02")
        same(one.execute("COMMIT").statusmessage, "ROLLBACK")
    for mistake, expected in [("ROLLBACK a", "42601"), ("COMMIT PREPARED 'x'", "42601"), ("SELECT nothing", "42000")]:
        one.execute("BEGIN; SELECT * FROM accounts WHERE id = 1")
        same((state(one.execute, mistake), one.execute("COMMIT").statusmessage), (expected, "ROLLBACK"))
    one.execute("BEGIN; INSERT INTO log VALUES ('x'); CREATE TABLE copied (line TEXT)")
    same(one.execute("INSERT INTO copied SELECT * FROM log").rowcount, 1)
    same(state(one.execute, "SELECT * FROM accounts FOR UPDATE SKIP LOCKED"), "42000")
    one.execute("ROLLBACK")
    same(state(one.execute, "BEGIN READ ONLY; DELETE FROM accounts"), "25006")
    one.execute("COMMIT")
    with psycopg.connect(sys.argv[1]) as closed:
        closed.execute("DELETE FROM accounts")
        closed.close()
    same(rows(two, SUM), [(39, 3900)])


def what_was_read_must_not_change() -> None:
    for begin in ["BEGIN", "BEGIN ISOLATION LEVEL SERIALIZABLE"]:
        for read, other, expected in [
            (
                "UPDATE accounts SET balance = balance + 1 WHERE id = 1",
                "UPDATE accounts SET balance = 7 WHERE id = 1",
                "40001",
            ),
            ("SELECT * FROM accounts WHERE id = 1 FOR UPDATE", "DELETE FROM accounts WHERE id = 1", "40001"),
            ("SELECT * FROM accounts WHERE id = 1", "INSERT INTO accounts VALUES (1, 'x', 1)", "40001"),
            ("INSERT INTO accounts VALUES (50, 'x', 1)", "INSERT INTO accounts VALUES (50, 'y', 1)", "40001"),
            ("SELECT * FROM accounts WHERE id = 1", "DELETE FROM accounts WHERE id = 50", None),
            (SUM, "INSERT INTO accounts VALUES (51, 'x', 1)", "40001"),
            ("SELECT * FROM accounts WHERE owner = 'z'", "UPDATE accounts SET owner = 'z' WHERE id = 51", "40001"),
            ("SELECT * FROM accounts WHERE owner = 'z'", "UPDATE accounts SET balance = 2 WHERE id = 51", "40001"),
            ("SELECT * FROM accounts WHERE owner = 'y'", "DELETE FROM accounts WHERE id = 51", None),
        ]:
            db.execute("TRUNCATE log")
            one.execute(begin)
            one.execute(read)
            two.execute(other)
            one.execute("INSERT INTO log VALUES ('decided')")
            same((begin, read, other, state(one.execute, "COMMIT")), (begin, read, other, expected))
            same(
                (one.info.transaction_status, len(rows(db, "SELECT * FROM log"))),
                (TransactionStatus.IDLE, not expected),
            )


def only_a_snapshot_keeps_its_moment() -> None:
    for level, expected in [("REPEATABLE READ", 0), ("READ COMMITTED", 1)]:
        one.execute(f"BEGIN; SET TRANSACTION ISOLATION LEVEL {level}")
        same(rows(one, "SHOW transaction_isolation"), [(level.lower(),)])
        one.execute("SELECT * FROM accounts WHERE id = 0")
        two.execute("INSERT INTO accounts VALUES (60, 'late', 1)")
        for condition in ["id = 60", "owner = 'late'", "balance = 1"]:
            same(
                (level, condition, len(rows(one, f"SELECT * FROM accounts WHERE {condition}"))),
                (level, condition, expected),
            )
        one.execute("COMMIT")
        two.execute("DELETE FROM accounts WHERE id = 60")


def one_session_never_conflicts_with_itself() -> None:
    for _ in range(10):
        one.execute("BEGIN ISOLATION LEVEL SERIALIZABLE; UPDATE accounts SET balance = balance + 1; COMMIT")
    same(rows(two, SUM), [(40, 4400)])


def concurrent_blocks_keep_a_limit_and_the_sum() -> None:
    def work(number: int) -> None:
        with psycopg.connect(sys.argv[1]) as session:
            for step in range(6):
                while state(book, session, 1000 + 10 * number + step) == "40001":
                    pass

    def book(session: psycopg.Connection, key: int) -> None:
        if rows(session, "SELECT count(*) FROM accounts WHERE owner = 'seat'")[0][0] < 10:
            session.execute("INSERT INTO accounts VALUES (%s, 'seat', 3)", [key])
            session.execute("UPDATE accounts SET balance = balance - 3 WHERE id = %s", [key % 40])
        session.commit()

    two.execute("SET default_transaction_isolation = 'repeatable read'")
    with ThreadPoolExecutor(4) as pool:
        running = [pool.submit(work, number) for number in range(4)]
        while not all(each.done() for each in running):
            same(rows(two, SUM)[0][1], 4000)
        [each.result() for each in running]
    same(rows(two, SUM), [(50, 4000)])
    two.execute("RESET default_transaction_isolation")


def a_transaction_can_be_larger_than_a_log_entry() -> None:
    def load(first: int) -> None:
        one.execute("BEGIN")
        with one.cursor().copy("COPY accounts FROM STDIN") as data:
            for number in range(first, first + 400):
                data.write_row((number, "x" * 8000, 1))
        one.execute("INSERT INTO log SELECT owner FROM accounts WHERE id >= %s ON CONFLICT DO NOTHING", [first])

    load(1000)
    two.execute("INSERT INTO accounts VALUES (1399, 'first', 0)")
    same((state(one.execute, "COMMIT"), rows(two, SUM)), ("40001", [(41, 4000)]))
    load(2000)
    one.execute("COMMIT")
    same((rows(two, SUM), rows(two, "SELECT count(*) FROM log")), ([(441, 4400)], [(400,)]))


def a_block_beyond_its_limit_fails_and_writes_nothing() -> None:
    def insert(keys: range) -> None:
        one.execute("INSERT INTO blobs VALUES " + ", ".join(f"({key}, REPEAT('x', 500000))" for key in keys))

    # Raw values are copied and not encoded, which makes 256 MiB cheap.
    options = "'connector' = 'keystead', 'value.format' = 'raw'"
    one.execute(f"CREATE TABLE blobs (k INT, v STRING, PRIMARY KEY (k) NOT ENFORCED) WITH ({options})")
    one.execute("INSERT INTO blobs VALUES (0, 'before')")
    one.execute("BEGIN; INSERT INTO log VALUES ('x')")
    # A row counts its value, its key of 8 bytes, and 128 bytes more.
    fitting = (256 << 20) // (500_000 + 8 + 128)
    for first in range(0, fitting, 32):
        insert(range(first, min(first + 32, fitting)))
    try:
        insert(range(fitting, fitting + 1))
    except psycopg.Error as error:
        same(error.sqlstate, "54000")
        assert "the transaction exceeds the limit of 256 MiB" in str(error), error
    else:
        raise AssertionError("the block has taken more than 256 MiB")
    same((state(one.execute, "SELECT 1"), one.execute("COMMIT").statusmessage), ("25P02", "ROLLBACK"))
    same((rows(two, "SELECT * FROM blobs"), rows(two, "SELECT * FROM log")), ([(0, "before")], []))


def definitions_take_effect_at_once() -> None:
    notices.clear()
    one.execute("BEGIN; CREATE TABLE made (id INT PRIMARY KEY); INSERT INTO made VALUES (1); DROP TABLE made")
    one.execute("CREATE TABLE made (id INT PRIMARY KEY); INSERT INTO made VALUES (2); COMMIT")
    same((rows(two, "SELECT * FROM made"), notices), ([(2,)], []))
    one.execute("BEGIN; DROP TABLE made; ROLLBACK")
    same(len(notices), 1)


def declared_maps_have_the_same_rules() -> None:
    one.execute("CREATE TABLE kept (k INT, v INT, PRIMARY KEY (k) NOT ENFORCED) WITH ('connector' = 'keystead')")
    one.execute("CREATE TABLE away (k INT) WITH ('connector' = 'blackhole')")
    one.execute("INSERT INTO kept VALUES (0, 0)")
    for mistake, expected in [
        ("SELECT 1 / 0", "22000"),
        ("ROLLBACK TO unknown", "3B001"),
        ("COMMIT now", "42601"),
        ("ROLLBACK all", "42601"),
        ("INSERT INTO kept /*+ OPTIONS('map' = 'kept') */ VALUES (1, 2)", "42000"),
    ]:
        one.execute("BEGIN; INSERT INTO kept VALUES (1, 1)")
        same((mistake, state(one.execute, mistake), state(one.execute, "SELECT 1")), (mistake, expected, "25P02"))
        same(one.execute("COMMIT").statusmessage, "ROLLBACK")
    same((state(one.execute, "BEGIN IMMEDIATE"), one.info.transaction_status), ("42601", TransactionStatus.IDLE))
    same(state(one.execute, "ROLLBACK TO unknown"), "25P01")
    for write in ["INSERT INTO kept VALUES (1, 1)", "INSERT INTO away VALUES (1)", "DROP TABLE away"]:
        same(state(one.execute, f"BEGIN READ ONLY; {write}"), "25006")
        one.execute("ROLLBACK")
    # A pipeline does not commit the rows before it.
    notices.clear()
    one.execute("BEGIN; INSERT INTO kept VALUES (1, 1); INSERT INTO away VALUES (1)")
    same(rows(two, "SELECT * FROM kept"), [(0, 0)])
    one.execute("ROLLBACK")
    same((rows(two, "SELECT * FROM kept"), len(notices)), ([(0, 0)], 1))
    one.execute("BEGIN; SELECT * FROM kept WHERE k = 0")
    two.execute("INSERT INTO kept VALUES (0, 7)")
    same(state(one.execute, "INSERT INTO kept VALUES (1, 1); COMMIT"), "40001")
    same(rows(two, "SELECT * FROM kept"), [(0, 7)])


def a_batch_pipeline_reads_for_its_block() -> None:
    one.execute("CREATE TABLE visits (ts TIMESTAMP(3), WATERMARK FOR ts AS ts)")
    one.execute("SET 'execution.runtime-mode' = 'batch'")
    visit = "INSERT INTO visits VALUES (TIMESTAMP '2025-01-01 12:00:00')"
    count = "SELECT count(*) FROM TUMBLE(TABLE visits, DESCRIPTOR(ts), INTERVAL '1' HOUR)"
    two.execute(visit)
    for visits, has_rival, expected in [(1, False, None), (1, True, "40001")]:
        one.execute("BEGIN")
        same(rows(one, count), [(visits,)])
        if has_rival:
            two.execute(visit)
        same(state(one.execute, "INSERT INTO log VALUES ('one visit'); COMMIT"), expected)
    one.execute("ROLLBACK; BEGIN ISOLATION LEVEL REPEATABLE READ")
    same(rows(one, "SELECT count(*) FROM visits"), [(2,)])
    two.execute(visit)
    assert state(one.execute, count), "the pipeline has read past the snapshot"
    one.execute("ROLLBACK; SET 'execution.runtime-mode' = 'streaming'")


def a_cancelled_commit_does_not_pass_for_a_rollback() -> None:
    one.execute("CREATE TABLE wide (id INT PRIMARY KEY, body TEXT)")
    with ThreadPoolExecutor(1) as pool:
        for first in range(0, 4000, 200):
            one.execute("BEGIN")
            with one.cursor().copy("COPY wide FROM STDIN") as data:
                for number in range(first, first + 200):
                    data.write_row((number, "x" * 8000))
            commit = pool.submit(state, one.execute, "COMMIT")
            while not commit.done():
                one.cancel()
            if commit.result() == "40003":
                return
            written = rows(two, f"SELECT count(*) FROM wide WHERE id >= {first}")[0][0]
            assert (commit.result(), written) in [(None, 200), ("57014", 0)], (commit.result(), written)
            one.execute("ROLLBACK")
    raise AssertionError("no commit was cancelled on its way")


db.execute("CREATE TABLE accounts (id INT PRIMARY KEY, owner TEXT, balance INT); CREATE INDEX ON accounts (owner)")
db.execute("CREATE TABLE log (line TEXT)")
for check in [
    own_writes_are_seen_only_by_their_session,
    an_index_finds_own_rows_as_they_change,
    rollbacks_undo_rows_and_an_error_aborts_the_block,
    what_was_read_must_not_change,
    only_a_snapshot_keeps_its_moment,
    one_session_never_conflicts_with_itself,
    concurrent_blocks_keep_a_limit_and_the_sum,
    a_transaction_can_be_larger_than_a_log_entry,
    a_block_beyond_its_limit_fails_and_writes_nothing,
    definitions_take_effect_at_once,
    declared_maps_have_the_same_rules,
    a_batch_pipeline_reads_for_its_block,
    a_cancelled_commit_does_not_pass_for_a_rollback,
]:
    db.execute("TRUNCATE accounts, log; INSERT INTO accounts VALUES " + ", ".join(map(str, ACCOUNTS)))
    check()
