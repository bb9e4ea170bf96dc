"""Prints random tables and queries with DuckDB's results, one JSON object for each seed: oracle.py FIRST..END"""

import json
import sys
from decimal import Decimal
from random import Random

import duckdb
from expressions import Reader, render
from queries import TABLES, Queries
from shapes import Shapes

SEEDS_PER_DATA_SET = 50
# The optimizer is off because its rewrites could be as wrong as ours. The other settings are Flink's rules.
SETTINGS = """
    PRAGMA disable_optimizer; SET threads = 1; SET integer_division = true;
    SET default_null_order = 'nulls_first_on_asc_last_on_desc'
"""
VALUES = {
    "INT": ["-1", "0", "1", "1", "2", "2", "3"],
    "BIGINT": ["0", "1", "2", "3"],
    "STRING": ["a", "b", "ab"],
    "BOOLEAN": ["true", "false"],
    "DECIMAL(4, 1)": ["-0.5", "1.0", "1.5", "2.0"],
}


def load(database: duckdb.DuckDBPyConnection, random: Random) -> list[dict[str, str]]:
    """Fills DuckDB's tables. Returns them as changes, in which some further rows come and go."""
    tables = []
    for name, types in TABLES.items():
        columns = ", ".join(f"{column} {kind}" for column, kind in types.items()) + ", PRIMARY KEY (id)"
        database.execute(f"CREATE OR REPLACE TABLE {name} ({columns})")
        changes, deletes = [], []
        is_changelog = random.random() < 0.3
        for key in range(random.choice([0, 1, *[4, 5, 6, 7] * 5]) + 2 * is_changelog):
            cells = [random.choice(VALUES[kind]) for kind in list(types.values())[1:]]
            row = [str(key), *(cell if random.random() < 0.75 else "" for cell in cells)]
            changes.append(",".join(row))
            if is_changelog and random.random() < 0.3:
                deletes.append("-D," + changes[-1])
            else:
                values = ", ".join(f"'{cell}'" if cell else "NULL" for cell in row)
                database.execute(f"INSERT INTO {name} VALUES ({values})")
        tables.append({"name": name, "columns": columns, "data": "; ".join(changes + deletes)})
    return tables


def text(value: object) -> str:
    if isinstance(value, Decimal):
        return format(value.normalize(), "f")
    return value if isinstance(value, str) else json.dumps(value)


def rows(database: duckdb.DuckDBPyConnection, query: str) -> list[str]:
    return [",".join(map(text, row)) for row in database.execute(query).fetchall()]


def case(database: duckdb.DuckDBPyConnection, seed: int) -> dict[str, object]:
    queries = Shapes(Random(seed)) if seed % 3 == 2 else Queries(Random(seed))
    query, is_ordered = queries.statement()
    batch, streaming = render(query, Reader.DUCKDB), render(query, Reader.DUCKDB_AS_STREAM)
    try:
        results = {version: rows(database, version) for version in {batch, streaming}}
    except duckdb.Error as error:
        sys.exit(f"seed {seed}: {streaming}\n{error}")
    return {
        "seed": seed,
        "query": render(query, Reader.KEYSTEAD),
        "is_ordered": is_ordered,
        "batch": results[batch],
        "streaming": results[streaming] if isinstance(queries, Queries) or queries.is_streamable else None,
    }


def main() -> None:
    first, end = map(int, sys.argv[1].split(".."))
    database = duckdb.connect(config={"autoinstall_known_extensions": False})
    database.execute(SETTINGS)
    for seed in range(first, end):
        data_set, position = divmod(seed, SEEDS_PER_DATA_SET)
        tables = load(database, Random(f"tables {data_set}")) if seed == first or position == 0 else None
        print(json.dumps({"tables": tables, **case(database, seed)}))


if __name__ == "__main__":
    main()
