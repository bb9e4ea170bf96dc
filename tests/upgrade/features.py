"""Features that came with 0.1.2. Each must work after the upgrade, and what it stored before must still be there."""

import json
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Any

import redis
import redis_load
import sql_load
from peers import CommandError, Grid, eventually, say

FILES = "'connector' = 'filesystem', 'format' = 'csv'"
BATCH_MODE = "SET 'execution.runtime-mode' = 'batch'"
# Enough keys to reach several partitions.
SPREAD = range(12)


@dataclass(frozen=True)
class Site:
    """The peer that is asked, and a name for what one use creates."""

    grid: Grid
    peer: int
    name: str

    @property
    def keys(self) -> list[str]:
        return [f"{self.name}:{number}" for number in SPREAD]

    def redis(self, *commands: Sequence[object]) -> Any:
        """Sends commands over one plain connection, and returns the last reply."""
        with redis_load.connect(self.grid, self.peer, single_connection_client=True) as client:
            return [client.execute_command(*command) for command in commands][-1]

    def run(self, *arguments: object) -> str:
        return self.grid.run(self.grid.programs[self.peer], *arguments, peer=self.peer)

    def sql(self, script: str) -> list[str]:
        return self.grid.sql(self.grid.programs[self.peer], script, self.peer)

    def file(self, suffix: str, text: str) -> str:
        path = self.grid.folder / f"{self.name}{suffix}"
        path.write_text(text)
        return str(path)


def same(found: object, expected: object) -> None:
    assert found == expected, f"{found!r} is not {expected!r}"


def no_effect(site: Site) -> None:
    """For features that store nothing, whose answer is the whole result."""


@dataclass(frozen=True)
class Feature:
    name: str
    use: Callable[[Site], object]
    # Checks through any peer what the use has left.
    check: Callable[[Site], None] = no_effect


def check_keys(site: Site) -> None:
    same(site.redis(["MGET", *site.keys]), ["1"] * len(SPREAD))


def multi(site: Site) -> None:
    with redis_load.connect(site.grid, site.peer) as client:
        transaction = client.pipeline(transaction=True)
        for key in site.keys:
            transaction.incr(key)
        same(transaction.execute(), [1] * len(SPREAD))


def script(site: Site) -> None:
    site.redis(["EVAL", "for _, key in ipairs(KEYS) do redis.call('INCR', key) end", len(SPREAD), *site.keys])


def undeclared_keys(site: Site) -> None:
    site.redis(["EVAL", "for _, key in ipairs(ARGV) do redis.call('INCR', key) end", 1, site.keys[0], *site.keys])


def check_database(site: Site) -> None:
    same(site.redis(["MGET", *site.keys]), [None] * len(SPREAD))
    same(site.redis(["SELECT", 1], ["MGET", *site.keys]), ["1"] * len(SPREAD))


def function(site: Site) -> None:
    body = f"redis.register_function('{site.name}', function(keys) return redis.call('INCR', keys[1]) end)"
    site.redis(["FUNCTION", "LOAD", f"#!lua name={site.name}\n{body}"])
    same([site.redis(["FCALL", site.name, 1, key]) for key in site.keys], [1] * len(SPREAD))


def field_expiry(site: Site) -> None:
    site.redis(["HSET", site.name, "brief", 1, "lasting", 2])
    same(site.redis(["HPEXPIRE", site.name, 1, "FIELDS", 1, "brief"]), [1])


def check_fields(site: Site) -> None:
    eventually(lambda: same(site.redis(["HGETALL", site.name]), {"lasting": "2"}))


def transaction(site: Site) -> None:
    site.run("create-map", site.name, "--values", "i64")
    site.run("commit", *(word for key in site.keys for word in ("incr", site.name, key, 1)))


def check_transaction(site: Site) -> None:
    entries = [json.loads(line) for line in site.run("scan", site.name, "--json").splitlines()]
    same({entry["key"]: entry["value"] for entry in entries}, dict.fromkeys(site.keys, 1))


def snapshot(site: Site) -> None:
    same(sorted(site.run("scan", "text", "--snapshot").splitlines()), sorted(site.run("scan", "text").splitlines()))


def table(site: Site) -> None:
    site.sql(f"""CREATE TABLE {site.name} (id INT PRIMARY KEY, n INT);
        INSERT INTO {site.name} VALUES (1, 10), (2, 20), (3, 30)""")
    site.sql(f"BEGIN; UPDATE {site.name} SET n = n + 1; DELETE FROM {site.name} WHERE id = 2; COMMIT")


def check_table(site: Site) -> None:
    same(site.sql(f"SELECT * FROM {site.name} ORDER BY id"), ["1,11", "3,31"])


def graph_job(site: Site) -> None:
    edges = site.file(".csv", "source,target\n1,2\n2,3\n7,8\n")
    rows = map(json.loads, site.run("graph", "connected-components", "--file", edges, "--json").splitlines())
    same({int(row["vertex"]): int(row["component"]) for row in rows}, {1: 1, 2: 1, 3: 1, 7: 7, 8: 7})


def graph_into_map(site: Site) -> None:
    edges = site.file(".csv", "source,target\n1,2\n2,3\n3,1\n3,4\n")
    site.run("graph", "triangle-count", "--file", edges, "--into", site.name)


def check_triangles(site: Site) -> None:
    same(site.sql(f"SELECT vertex, triangles FROM {site.name} ORDER BY vertex"), ["1,1", "2,1", "3,1", "4,0"])


def graph_query(site: Site) -> None:
    edges = "(SELECT * FROM (VALUES (1, 2), (2, 3), (7, 8)) AS e (a, b))"
    same(site.sql(f"SELECT vertex, distance FROM SHORTEST_PATHS({edges}, start => 1) WHERE vertex = 3"), ["3,2.0"])


def recursive_query(site: Site) -> None:
    rounds = "SELECT COUNT(*) AS n FROM maps.text UNION ALL SELECT n + 1 FROM up WHERE n < 6"
    same(site.sql(f"WITH RECURSIVE up AS ({rounds}) SELECT n FROM up ORDER BY n"), ["4", "5", "6"])


def batch_query(site: Site) -> None:
    path = site.file(".csv", "a,1\nb,5\na,2\n")
    rows = site.sql(f"""CREATE TEMPORARY TABLE t (k STRING, n INT) WITH ({FILES}, 'path' = '{path}');
        {BATCH_MODE}; SELECT k, SUM(n) AS total FROM t GROUP BY k ORDER BY total DESC""")
    same(rows, ["b,5", "a,3"])


def batch_insert(site: Site) -> None:
    site.sql(f"""CREATE TEMPORARY TABLE t (k STRING) WITH ({FILES}, 'path' = 'out/{site.name}');
        {BATCH_MODE}; INSERT INTO t SELECT __key FROM maps.text""")


def check_inserted(site: Site) -> None:
    same(sql_load.published_lines(site.grid, site.name), ["key1", "key2", "key3", "key4"])


def filter_function(site: Site) -> None:
    """The filter of a query over a map runs at the partitions' leaders."""
    same(site.sql("SELECT COUNT(*) FROM maps.text WHERE PRINTF('%s!', __key) <> 'key1!'"), ["3"])


def python_function(site: Site) -> None:
    source = f"import keystead\n\n@keystead.function\ndef {site.name}(text: str) -> str:\n    return text[::-1]\n"
    site.run("deploy", site.file(".py", source))
    same(site.sql(f"SELECT {site.name}(__key) FROM maps.text WHERE __key = 'key1'"), ["1yek"])


def check_app(site: Site) -> None:
    assert site.name in site.run("app", "list"), "the app is gone"


def set_keys(site: Site, *first: Sequence[object]) -> None:
    site.redis(*first, ["MSET", *(word for key in site.keys for word in (key, 1))])


FEATURES = (
    Feature("MSET across slots", set_keys, check_keys),
    Feature("MULTI across slots", multi, check_keys),
    Feature("a script across slots", script, check_keys),
    Feature("a script with undeclared keys", undeclared_keys, check_keys),
    Feature("another Redis database", lambda site: set_keys(site, ["SELECT", 1]), check_database),
    Feature("a Redis function", function, check_keys),
    Feature("a hash field that expires", field_expiry, check_fields),
    Feature("a transaction", transaction, check_transaction),
    Feature("a snapshot", snapshot),
    Feature("a table", table, check_table),
    Feature("a graph job", graph_job),
    Feature("a graph job into a map", graph_into_map, check_triangles),
    Feature("a graph query", graph_query),
    Feature("a recursive query", recursive_query),
    Feature("a batch query", batch_query),
    Feature("a batch insert", batch_insert, check_inserted),
    Feature("a function in a filter", filter_function),
    Feature("a Python function", python_function, check_app),
)


class Features:
    def __init__(self, grid: Grid) -> None:
        self.grid = grid
        self.uses: list[tuple[Feature, Site]] = []

    def use_all(self, peer: int) -> None:
        for feature in FEATURES:
            site = Site(self.grid, peer, f"use{len(self.uses):03}")
            try:
                feature.use(site)
            except (AssertionError, CommandError, redis.ResponseError) as error:
                raise AssertionError(f"{feature.name} through n{peer}: {error}") from error
            self.uses.append((feature, site))
        self.check(peer)
        say(f"all {len(FEATURES)} features work through n{peer}")

    def check(self, peer: int) -> None:
        """Checks through a peer what all uses so far have left."""
        for feature, site in self.uses:
            try:
                feature.check(replace(site, peer=peer))
            except (AssertionError, CommandError, redis.ResponseError) as error:
                raise AssertionError(f"n{site.peer} served {feature.name}; now at n{peer}: {error}") from error
