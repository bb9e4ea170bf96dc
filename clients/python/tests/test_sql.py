"""SQL."""

import math
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from itertools import islice

import pytest
from peers import TIMEOUT, eventually

import keystead
from keystead import JSON, TEXT, Client

NUMBERS = """CREATE TEMPORARY TABLE numbers (n INT) WITH ('connector' = 'datagen', 'fields.n.kind' = 'sequence',
             'fields.n.start' = '1', 'fields.n.end' = '100', 'rows-per-second' = '500')"""
ENDLESS = "CREATE TEMPORARY TABLE ticks (n INT) WITH ('connector' = 'datagen', 'rows-per-second' = '100')"


def test_values_become_python_types(grid: Client) -> None:
    cases = {
        "1.50": Decimal("1.50"),
        "x'00ff'": b"\0\xff",
        "DATE '2024-02-29'": date(2024, 2, 29),
        "TIME '10:11:12'": time(10, 11, 12),
        "TIMESTAMP '2024-02-29 10:11:12.6'": datetime(2024, 2, 29, 10, 11, 12, 600_000),
        "CAST('2024-02-29 10:11:12' AS TIMESTAMP_LTZ(3))": datetime(2024, 2, 29, 10, 11, 12),
        "CAST('Infinity' AS DOUBLE)": math.inf,
        "CAST(NULL AS DATE)": None,
        "ARRAY[1, 2]": [1, 2],
    }
    columns = ", ".join(f"{text} AS c{number}" for number, text in enumerate(cases))
    [row] = grid.sql(f"SELECT {columns}").fetchall()
    assert row == tuple(cases.values())


def test_parameters_are_values(grid: Client, name: str) -> None:
    hostile = "'; DROP TABLE x; --"
    grid.create_map(name, TEXT, JSON).put_many({hostile: {"pieces": 2}, "b": {"pieces": 3}})
    result = grid.sql(f"SELECT __key, pieces FROM {name} WHERE __key = $1 AND pieces > $2", hostile, 1)
    assert result.columns == [keystead.Column("__key", "STRING"), keystead.Column("pieces", "BIGINT")]
    [row] = result
    assert (row["pieces"], row[0], row.as_dict()) == (2, hostile, {"__key": hostile, "pieces": 2})
    noon = datetime(2024, 1, 1, 13, tzinfo=timezone(timedelta(hours=1)))
    casts = "SELECT CAST($1 AS DECIMAL(8, 2)), CAST($2 AS TIMESTAMP_LTZ(3)), CAST($3 AS DATE)"
    assert grid.sql(casts, Decimal("1E+2"), noon, noon.date()).fetchall() == [
        (100, datetime(2024, 1, 1, 12), noon.date())
    ]


def test_a_session_keeps_its_tables_and_retractions_are_applied(grid: Client) -> None:
    session = grid.sql_session()
    assert session.execute(NUMBERS).tag.startswith("CREATE")
    result = session.execute("SELECT n % 2, SUM(n) FROM numbers GROUP BY n % 2")
    assert result.is_updating and sorted(result.fetchall()) == [(0, 2550), (1, 2500)]
    with pytest.raises(keystead.KeysteadError, match="numbers"):
        grid.sql("SELECT * FROM numbers")


def test_an_endless_result_streams_until_it_is_closed(grid: Client) -> None:
    def queries() -> list[str]:
        return [info.name for info in grid.pipelines() if info.name.startswith("query-")]

    with grid.sql(f"{ENDLESS}; SELECT COUNT(*) FROM ticks") as result:
        assert [row.change for row in islice(result, 3)] == ["+I", "-U", "+U"]
        assert result.poll(TIMEOUT) and queries()
        with pytest.raises(keystead.InvalidRequestError, match="never ends"):
            result.fetchall()
    assert list(result) == []
    eventually(lambda: not queries())


def test_a_job_outlives_its_statement(grid: Client, name: str) -> None:
    sink = f"""CREATE TEMPORARY TABLE o (n INT PRIMARY KEY NOT ENFORCED, m INT)
               WITH ('connector' = 'keystead', 'map' = '{name}')"""
    job = grid.pipeline(grid.sql(f"{NUMBERS}; {sink}; INSERT INTO o SELECT n, n FROM numbers").job)
    job.wait(TIMEOUT)
    assert grid.map(name).size() == 100
    job.cancel()


def test_mistakes_are_reported(grid: Client) -> None:
    for script, parameters, text in [("SELEC 1", (), "line 1"), ("", (), "no statement"), ("SELECT $1", ([],), "list")]:
        with pytest.raises(keystead.InvalidRequestError, match=text):
            grid.sql(script, *parameters)
