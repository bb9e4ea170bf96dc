"""SQL functions on real peers. Most are compared with built-in expressions."""

import json
import re
import sys
from collections import Counter
from collections.abc import Iterator
from datetime import datetime
from itertools import pairwise
from pathlib import Path
from random import Random

import function_probes as probes
import pytest
from peers import TIMEOUT, Peers, eventually, wait_for_rows, wait_for_version

import keystead
from keystead import Client
from keystead.reports import AppFunction, FunctionField
from keystead.worker import Worker

slow = pytest.mark.slow

TIMED = "ts TIMESTAMP(3), WATERMARK FOR ts AS ts - INTERVAL '1' SECOND"
NUMBERS = "(VALUES (0), (1), (2), (3), (4)) AS numbers(n)"
EQUIVALENTS = {
    "SELECT id, twice(v) AS a, thrice(twice(v)) AS b, answer() AS c FROM {t}": "SELECT id, 2 * v, 6 * v, 42 FROM {t}",
    "SELECT k FROM {t} WHERE twice(v) > 3": "SELECT k FROM {t} WHERE v > 1",
    "SELECT id, f0 FROM {t}, LATERAL TABLE(below(v))": f"SELECT id, n FROM {{t}}, {NUMBERS} WHERE n < v",
    "SELECT id, n FROM {t} LEFT JOIN LATERAL TABLE(pairs(v)) AS p(n, s) ON TRUE": (
        f"SELECT id, n FROM {{t}} LEFT JOIN {NUMBERS} ON n < v"
    ),
    "SELECT k, add_up(v) AS a, COUNT(*) AS b FROM {t} GROUP BY k": "SELECT k, SUM(v), COUNT(*) FROM {t} GROUP BY k",
    "SELECT add_up(twice(v)) FILTER (WHERE k = 1) AS a, add_up(DISTINCT v) AS b FROM {t}": (
        "SELECT SUM(2 * v) FILTER (WHERE k = 1), SUM(DISTINCT v) FROM {t}"
    ),
}


def test_each_kind_runs_in_a_view(grid: Client, name: str) -> None:
    with Worker(grid, [probes.twice, probes.thrice, probes.below, probes.AddUp, probes.balance], app=name):
        [app] = [app for app in grid.apps.list().apps if app.name == name]
        fields = (FunctionField("v", "BIGINT"),), (FunctionField("", "BIGINT"),)
        assert AppFunction("add_up", "aggregate", *fields, True, None) in app.functions
        grid.sql(f"""CREATE TABLE {name} (k INT, v INT); INSERT INTO {name} VALUES (1, 1), (1, 1);
            CREATE MATERIALIZED VIEW {name}_v AS SELECT k, add_up(thrice(n)) AS total
            FROM balance(TABLE {name} PARTITION BY k, 2), LATERAL TABLE(below(f0)) AS b(n) GROUP BY k""")
        wait_for_rows(grid, f"SELECT k, twice(total) FROM {name}_v", [(1, 42)])
        with pytest.raises(keystead.TaskError, match=r"(?s)bad luck.*function_probes.py"):
            grid.sql("SELECT twice(13)").fetchall()
        grid.sql(f"DROP TABLE {name} CASCADE")
    grid.apps.remove(name)


@pytest.fixture(scope="module")
def hosts(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Peers]:
    with Peers(tmp_path_factory.mktemp("hosts"), options=("--worker-python", sys.executable)) as peers:
        peers.command("deploy", probes.__file__)
        yield peers


@pytest.fixture
def db(hosts: Peers, name: str) -> Iterator[Client]:
    """Afterwards drops the table `name` with its views, and the app of that name."""
    with keystead.connect(hosts.endpoints, timeout=TIMEOUT) as grid:
        yield grid
        grid.sql(f"DROP TABLE IF EXISTS {name} CASCADE")
        grid.apps.remove(name)


def view(db: Client, name: str, query: str, policy: str = "stop") -> str:
    """Creates a view, and returns the query of its rows."""
    db.sql(f"SET 'pipeline.on-error' = '{policy}'; CREATE MATERIALIZED VIEW {name} AS {query}")
    return f"SELECT * FROM {name}"


def deploy(db: Client, file: Path, source: str) -> None:
    file.write_text(f"import keystead, typing\n{source}\n")
    wait_for_version(db, file.stem, db.apps.deploy(file).active_version)


def doctor(db: Client) -> str:
    return "\n".join(finding.what for finding in db.cluster.doctor().findings)


@slow
@pytest.mark.parametrize("key", ["", "PRIMARY KEY"])
@pytest.mark.parametrize("query", EQUIVALENTS, ids=["scalar", "filter", "table", "left", "group", "global"])
def test_queries_and_views_agree_with_built_in_functions(db: Client, name: str, key: str, query: str) -> None:
    random, query, equivalent = Random(1), query.format(t=name), EQUIVALENTS[query].format(t=name)
    db.sql(f"CREATE TABLE {name} (id INT {key}, k INT, v INT)")
    stored, changes = view(db, f"{name}_v", query), ["FLUSH"]
    for first in (0, 100):
        rows = [f"({first + it}, {it % 7}, {random.choice([*range(5), 'NULL'])})" for it in range(100)]
        changes.append(f"INSERT INTO {name} VALUES {', '.join(rows)}")
    if key:
        changes.append(f"UPDATE {name} SET v = id % 5, k = 1 WHERE id % 3 = 0")
        changes += [f"DELETE FROM {name} WHERE k = 2 OR v = 4", f"DELETE FROM {name}"]
    for change in changes:
        db.sql(f"{change}; FLUSH")
        expected = Counter(db.sql(equivalent))
        assert Counter(db.sql(query)) == expected
        assert Counter(db.sql(stored)) == expected


@slow
@pytest.mark.parametrize(
    "source",
    [
        "TUMBLE(TABLE {t}, DESCRIPTOR(ts), INTERVAL '10' SECOND)",
        "HOP(TABLE {t}, DESCRIPTOR(ts), INTERVAL '5' SECOND, INTERVAL '15' SECOND)",
        "CUMULATE(TABLE {t}, DESCRIPTOR(ts), INTERVAL '5' SECOND, INTERVAL '15' SECOND)",
        "SESSION(TABLE {t} PARTITION BY k, DESCRIPTOR(ts), INTERVAL '4' SECOND)",
        "ROWS BETWEEN 2 PRECEDING AND CURRENT ROW",
        "RANGE BETWEEN INTERVAL '5' SECOND PRECEDING AND CURRENT ROW",
        "ROWS BETWEEN UNBOUNDED PRECEDING AND CURRENT ROW",
    ],
)
def test_windows_agree_with_sum(db: Client, name: str, source: str) -> None:
    if "BETWEEN" in source:
        query = f"SELECT k, ts, SUM(v) OVER (PARTITION BY k ORDER BY ts {source}) AS s FROM {name}"
    else:
        groups = "k, window_start, window_end"
        query = f"SELECT {groups}, SUM(v) AS s FROM TABLE({source.format(t=name)}) GROUP BY {groups}"
    db.sql(f"CREATE TABLE {name} (k INT, v BIGINT, {TIMED})")
    own, random = query.replace("SUM", "add_up"), Random(1)
    stored, built_in = view(db, f"{name}_v", own), view(db, f"{name}_b", query)
    rows = [f"({random.randrange(3)}, {it % 11}, '2025-01-01 00:00:{it:02}')" for it in range(60)]
    db.sql(f"INSERT INTO {name} VALUES {', '.join(rows)}")
    if "BETWEEN" in source:
        assert Counter(db.sql(own)) == Counter(db.sql(query))
    db.sql(f"INSERT INTO {name} VALUES (9, 0, '2025-01-01 01:00:00'), (9, 0, '2025-01-01 02:00:00')")
    eventually(lambda: db.sql(f"{built_in} WHERE k = 9").fetchall(), 0.1)
    db.sql("FLUSH")
    assert len(db.sql(built_in).fetchall()) > 9
    eventually(lambda: Counter(db.sql(stored)) == Counter(db.sql(built_in)), 0.1)


@slow
def test_all_types(db: Client, name: str) -> None:
    columns = ", ".join(f"c{at} {it[1]}" for at, it in enumerate(probes.TYPES))
    values = ", ".join(f"CAST({literal} AS {sql})" for _, sql, _, literal in probes.TYPES)
    db.sql(f"CREATE TABLE {name} (id INT PRIMARY KEY, {columns}); INSERT INTO {name} VALUES (1, {values})")
    db.sql(f"INSERT INTO {name} (id) VALUES (2)")
    query = f"SELECT id, {', '.join(f'echo{at}(c{at}) AS c{at}' for at in range(len(probes.TYPES)))} FROM {name}"
    expected = db.sql(f"SELECT * FROM {name} ORDER BY id").fetchall()
    for each in (query, view(db, f"{name}_v", query)):
        assert db.sql(f"{each} ORDER BY id").fetchall() == expected
    for wrong in ("twice(1.5)", "twice(1, 2)", "echo1(c4)"):
        with pytest.raises(keystead.InvalidRequestError, match=wrong[:5].upper()):
            db.sql(f"SELECT {wrong} FROM {name}")


@slow
def test_a_large_reply_is_split(db: Client) -> None:
    assert db.sql(f"SELECT SUM(CHAR_LENGTH(padding(6000000 + n))) FROM {NUMBERS}").fetchall() == [(30_000_010,)]
    with pytest.raises(keystead.KeysteadError, match="16 MiB"):
        db.sql("SELECT padding(17000000)").fetchall()


@slow
def test_a_process_function_takes_updates_if_it_says_so(db: Client, name: str) -> None:
    db.sql(f"CREATE TABLE {name} (id INT PRIMARY KEY, k TEXT, v INT)")
    totals = view(db, f"{name}_t", f"SELECT * FROM TABLE(balance(TABLE {name} PARTITION BY k, 10))")
    call = f"balance(event => TABLE {name} PARTITION BY (k, id), factor => 1, output => 'kinds')"
    kinds = view(db, f"{name}_k", f"SELECT f0 FROM {call}")
    db.sql(f"INSERT INTO {name} VALUES (1, 'a', 2); FLUSH; UPDATE {name} SET v = 3; FLUSH; DELETE FROM {name}")
    wait_for_rows(db, totals, [("a", 20), ("a", 0), ("a", 30), ("a", 0)])
    wait_for_rows(db, kinds, [(f"('a', 1) {kind}",) for kind in ("+I", "-U", "+U", "-D")])
    with pytest.raises(keystead.InvalidRequestError, match="updat"):
        view(db, f"{name}_d", f"SELECT * FROM delayed(TABLE {name} PARTITION BY k, 1)")


@slow
def test_timers_fire_by_the_watermark_and_at_the_end_of_the_input(db: Client, name: str) -> None:
    db.sql(f"CREATE TABLE {name} (k INT, v INT, {TIMED})")
    stored = view(db, f"{name}_v", f"SELECT * FROM delayed(TABLE {name} PARTITION BY k, 5, on_time => DESCRIPTOR(ts))")
    rows = [f"(NULL, {it}, '2025-01-01 00:00:00')" for it in range(100, 1300)]  # More than one wake fires.
    db.sql(f"INSERT INTO {name} VALUES {', '.join(rows)}, (2, 2, '2025-01-01 00:00:07')")
    wait_for_rows(db, stored, [(None, it, datetime(2025, 1, 1, 0, 0, 5)) for it in range(100, 1300)])
    script = """CREATE TEMPORARY TABLE few (v INT) WITH ('connector' = 'datagen', 'fields.v.kind' = 'sequence',
        'fields.v.start' = '1', 'fields.v.end' = '3'); SELECT * FROM delayed(TABLE few PARTITION BY v, 86400)"""
    assert sorted(db.sql(script).fetchall()) == [(1, 1), (2, 2), (3, 3)]


@slow
@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("SELECT twice(v) AS a FROM {t}", [2, 4]),
        ("SELECT thrice(v) AS a FROM {t}", [3, 6]),
        ("SELECT f0 FROM {t}, LATERAL TABLE(below(v))", [0, 0, 1]),
        ("SELECT add_up(v) AS a FROM {t} GROUP BY k", [3]),
        ("SELECT f0 FROM balance(TABLE {t} PARTITION BY k, 1)", [1, 3]),
        ("SELECT f0 FROM delayed(TABLE {t} PARTITION BY k, 0.01)", [1, 2]),
    ],
)
def test_an_exception_follows_the_error_policy(db: Client, name: str, query: str, expected: list[int]) -> None:
    db.sql(f"CREATE TABLE {name} (k INT, v INT)")
    view(db, f"{name}_s", query.format(t=name))
    stored = view(db, f"{name}_d", query.format(t=name), "dead-letter")
    db.sql(f"INSERT INTO {name} VALUES (1, 1), (1, 13), (1, 2)")
    wait_for_rows(db, stored, zip(expected))
    [letter] = eventually(lambda: list(db.map(f"view-{name}_d.dead-letters").scan()))
    for report in (letter.value, eventually(lambda: db.pipeline(f"view-{name}_s").info().error)):
        assert re.search(r"(?s)bad luck.*function_probes.py.*in lucky", str(report))


@slow
def test_a_job_waits_for_a_worker_and_says_so(hosts: Peers, db: Client, name: str) -> None:
    own = keystead.function(probes.lucky, name="absent_one")
    with Worker(db, [own], app=name):
        db.sql(f"CREATE TABLE {name} (v INT)")
        stored = view(db, f"{name}_v", f"SELECT absent_one(v) AS a FROM {name}", "dead-letter")
    db.sql(f"INSERT INTO {name} VALUES (1), (2)")
    eventually(lambda: f"{name} has no worker" in hosts.command("pipeline", "show", f"view-{name}_v"), 0.3)
    eventually(lambda: f"{name} has no worker" in doctor(db), 0.3)
    with Worker(db, [own], app=name):
        wait_for_rows(db, stored, [(1,), (2,)])
        eventually(lambda: name not in doctor(db), 0.3)


@slow
def test_a_new_version_retracts_what_the_old_one_has_computed(db: Client, name: str, tmp_path: Path) -> None:
    source = """@keystead.function\ndef rate(v: int) -> int: return v * {0}
@keystead.function\ndef rates(v: int) -> typing.Iterator[int]: return [v] * {0}"""
    deploy(db, tmp_path / f"{name}.py", source.format(2))
    db.sql(f"CREATE TABLE {name} (id INT PRIMARY KEY, v INT); INSERT INTO {name} VALUES (1, 1), (2, 2), (3, 3)")
    expected = {
        view(db, f"{name}_a", f"SELECT rate(v) AS r, COUNT(*) AS n FROM {name} GROUP BY rate(v)"): [(6, 1), (15, 1)],
        view(db, f"{name}_b", f"SELECT SUM(f0) AS s FROM {name}, LATERAL TABLE(rates(v))"): [(21,)],
        view(db, f"{name}_c", f"SELECT id FROM {name} WHERE rate(v) % 2 = 0"): [(3,)],
    }
    db.sql("FLUSH")
    deploy(db, tmp_path / f"{name}.py", source.format(3))
    db.sql(f"UPDATE {name} SET v = 5 WHERE id = 2; DELETE FROM {name} WHERE id = 1; FLUSH")
    assert {query: sorted(db.sql(query)) for query in expected} == expected


@slow
def test_a_job_waits_out_a_changed_signature(hosts: Peers, db: Client, name: str, tmp_path: Path) -> None:
    source = "@keystead.function\ndef shape(v: int) -> {0}: return {0}(v)"
    deploy(db, tmp_path / f"{name}.py", source.format("int"))
    db.sql(f"CREATE TABLE {name} (v INT)")
    stored = view(db, f"{name}_v", f"SELECT shape(v) AS a FROM {name}", "dead-letter")
    deploy(db, tmp_path / f"{name}.py", source.format("str"))
    assert db.sql("SELECT shape(1)").fetchall() == [("1",)]
    db.sql(f"INSERT INTO {name} VALUES (1)")
    eventually(lambda: re.search("worker.*shape", hosts.command("pipeline", "show", f"view-{name}_v")), 0.3)
    hosts.command("app", "rollback", name)
    wait_for_rows(db, stored, [(1,)])


@slow
def test_unreadable_state_stops_a_job_until_a_rollback(hosts: Peers, db: Client, name: str, tmp_path: Path) -> None:
    source = """@keystead.process
def previous(ctx, row: tuple[int]) -> typing.Iterator[int]:
    yield int(ctx.value('last', {0}).get(0))
    ctx.value('last', {0}).set({0}(row[0]))"""
    deploy(db, tmp_path / f"{name}.py", source.format("int"))
    db.sql(f"CREATE TABLE {name} (k INT, f0 INT); INSERT INTO {name} VALUES (1, 7)")
    stored = view(db, f"{name}_v", f"SELECT f0 FROM previous(TABLE {name} PARTITION BY k)", "dead-letter")
    wait_for_rows(db, stored, [(0,)])
    deploy(db, tmp_path / f"{name}.py", source.format("str"))
    db.sql(f"INSERT INTO {name} VALUES (1, 8)")
    job = db.pipeline(f"view-{name}_v")
    assert "the state 'last' cannot be read as str" in eventually(lambda: job.info().error).cause
    hosts.command("app", "rollback", name)
    job.resume()
    wait_for_rows(db, stored, [(0,), (7,)])


@slow
def test_create_function_adds_a_name(db: Client, name: str) -> None:
    db.sql(f"CREATE FUNCTION {name} AS 'function_probes.twice' LANGUAGE PYTHON")
    temporary = "CREATE TEMPORARY FUNCTION total AS 'function_probes.add_up'"
    assert db.sql(f"{temporary}; SELECT TOTAL({name}(n)) FROM {NUMBERS}").fetchall() == [(20,)]
    db.sql(f"DROP FUNCTION {name}")
    for script, text in [(f"SELECT {name}(1)", name), ("CREATE FUNCTION f AS 'function_probes.absent'", "absent")]:
        with pytest.raises(keystead.KeysteadError, match=f"(?i){text}"):
            db.sql(script)


@slow
def test_a_call_does_not_change_which_rows_are_late_for_a_window(db: Client, name: str, tmp_path: Path) -> None:
    query = """SELECT COUNT(*), SUM({v}) FROM TUMBLE(TABLE {t}, DESCRIPTOR(ts), INTERVAL '10' SECOND)
        GROUP BY window_start, window_end"""
    (tmp_path / "t.csv").write_text("".join(f"{v},2020-01-01 00:00:{v:02}\n" for v in (1, 4, 25, 2, 3, 26)))
    db.sql(f"CREATE TABLE {name} (v INT, {TIMED}) {file_options(tmp_path / 't.csv', 'csv')}")
    own, built_in = (list(db.sql(query.format(t=name, v=v))) for v in ("twice(v)", "2 * v"))
    assert own == built_in == [(2, 10), (2, 102)]


def file_options(path: Path, format: str) -> str:
    return f"WITH ('connector' = 'filesystem', 'path' = '{path}', 'format' = '{format}')"


@slow
@pytest.mark.parametrize("key", ["", "PRIMARY KEY NOT ENFORCED"])
def test_a_call_keeps_the_order_of_a_rows_changes(db: Client, name: str, tmp_path: Path, key: str) -> None:
    rows = [None, *({"id": 1, "v": v} for v in range(9))]
    changes = ({"op": "u" if old else "c", "before": old, "after": new} for old, new in pairwise(rows))
    (tmp_path / "t.json").write_text("\n".join(map(json.dumps, changes)))
    db.sql(f"CREATE TABLE {name} (id INT {key}, v INT) {file_options(tmp_path / 't.json', 'debezium-json')}")
    query = "SELECT * FROM balance((SELECT {} AS v FROM {}), 1)"
    own, built_in = (list(db.sql(query.format(v, name))) for v in ("twice(v)", "2 * v"))
    assert own == built_in and len(own) > 8


@slow
def test_a_tables_results_outlive_the_time_to_live(db: Client, name: str, tmp_path: Path) -> None:
    source = "import random\n@keystead.function\ndef noise(v: int) -> float: return random.random()"
    deploy(db, tmp_path / f"{name}.py", source)
    db.sql(f"CREATE TABLE {name} (id INT PRIMARY KEY); INSERT INTO {name} VALUES (1), (2)")
    db.sql(f"SET 'table.exec.state.ttl' = '1 ms'; CREATE MATERIALIZED VIEW {name}_v AS SELECT noise(id) r FROM {name}")
    assert db.sql(f"DELETE FROM {name} WHERE id = 1; FLUSH; SELECT COUNT(*) FROM {name}_v").fetchall() == [(1,)]


@slow
def test_a_result_that_cannot_be_stored_is_a_dead_letter(db: Client, name: str) -> None:
    db.sql(f"CREATE TABLE {name} (id INT PRIMARY KEY); INSERT INTO {name} VALUES (1), (300000)")
    query = f"SELECT id FROM {name}, LATERAL TABLE(below(id)) WHERE f0 = 0"
    assert db.sql(view(db, f"{name}_v", query, "dead-letter")).fetchall() == [(1,)]


@slow
def test_a_call_that_fails_for_the_delete_of_an_unseen_row_is_reported(db: Client, name: str, tmp_path: Path) -> None:
    deploy(db, tmp_path / f"{name}.py", "@keystead.function\ndef inverse(v: int) -> float: return 1 / v")
    (tmp_path / "t.json").write_text('{"op": "d", "before": {"v": 0}}')
    db.sql(f"CREATE TABLE {name} (v INT) {file_options(tmp_path / 't.json', 'debezium-json')}")
    sink = "CREATE TEMPORARY TABLE sink (v DOUBLE) WITH ('connector' = 'print'); SET 'table.dml-sync' = 'true'"
    with pytest.raises(keystead.KeysteadError, match="ZeroDivisionError"):
        db.sql(f"{sink}; INSERT INTO sink SELECT inverse(v) FROM {name}")


@slow
@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("SELECT halves(5).f1, (halves(5)).f0, MAP['a', halves(7)]['a'].f0", [(1, 2, 3)]),
        ("SELECT * FROM balance(TABLE (SELECT 3 AS v), 2, DEFAULT, 'uid')", [(6,)]),
        ("SELECT below(1)", "returns rows"),
        ("SELECT * FROM absent(TABLE (SELECT 1))", "no table function `absent`.*deploy"),
        ("SELECT * FROM balance((SELECT 1 v) PARTITION BY v, (SELECT 1 v) PARTITION BY v)", "UNION ALL"),
    ],
)
def test_other_spellings(db: Client, name: str, query: str, expected: list | str) -> None:
    @keystead.function
    def halves(v: int) -> tuple[int, int]:
        return divmod(v, 2)

    with Worker(db, [halves], app=name):
        if isinstance(expected, list):
            assert list(db.sql(query)) == expected
        else:
            with pytest.raises(keystead.KeysteadError, match=expected):
                db.sql(query)


@slow
def test_a_files_extension_may_be_in_capitals(hosts: Peers, db: Client, name: str, tmp_path: Path) -> None:
    (tmp_path / f"{name}.PY").write_text("import keystead\n@keystead.function\ndef one() -> int: return 1")
    assert "functions: one" in hosts.command("deploy", str(tmp_path / f"{name}.PY"))
