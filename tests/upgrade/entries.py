"""Maps of each kind that the release writes before the upgrade, and that nothing changes afterwards."""

import json
from functools import partial
from typing import Any

from peers import Grid

MAPS = {
    "text": ([], "naïve"),
    "documents": (["--values", "json", "--schema", "3"], '{"list":[1,null,2.5]}'),
    "packed": (["--values", "msgpack"], '{"name":"mug"}'),
    "settings": (["--replicated"], "on"),
    "sessions": (["--ttl", "876000h", "--max-entries", "100000", "--eviction", "lru"], "open"),
}


def scan(grid: Grid, name: str) -> dict[str, dict[str, Any]]:
    entries = map(json.loads, grid.run(grid.old, "scan", name, "--json").splitlines())
    return {entry["key"]: entry for entry in entries}


def definitions(grid: Grid) -> dict[str, dict[str, Any]]:
    return {each["name"]: each for each in json.loads(grid.run(grid.old, "maps", "--json")) if each["name"] in MAPS}


def without(rows: dict[str, dict[str, Any]], fields: set[str]) -> dict[str, dict[str, Any]]:
    return {key: {field: row[field] for field in row.keys() - fields} for key, row in rows.items()}


class Entries:
    def __init__(self, grid: Grid) -> None:
        run = partial(grid.run, grid.old)
        for name, (options, value) in MAPS.items():
            run("create-map", name, *options)
            for number in range(5):
                run("put", name, f"key{number}", value)
            run("delete", name, "key0")
        self.definitions = definitions(grid)
        self.entries = {name: scan(grid, name) for name in MAPS}
        assert all(len(entries) == 4 for entries in self.entries.values()), self.entries

    def check(self, grid: Grid, *, same_revisions: bool = True) -> None:
        changing = {"partition"} if same_revisions else {"partition", "revision", "id"}
        pairs = [(definitions(grid), self.definitions), *((scan(grid, name), self.entries[name]) for name in MAPS)]
        for found, written in pairs:
            assert without(found, changing) == without(written, changing), f"{found} was {written}"
