"""Users that the release creates, whose credentials and rights must stay the same."""

import json
from collections.abc import Callable
from functools import partial

import psycopg
import redis
import redis_load
import sql_load
from peers import CommandError, Grid

PASSWORD = "a long password"
# Each user's grant, and which of the attempts in `check` it allows.
USERS = {
    "viewer": ("read", {"get", "Redis GET", "SELECT"}),
    "shop": ("write:map:shop*", {"get", "put", "SELECT"}),
    "cache": ("write:map:redis", {"Redis GET", "Redis SET"}),
}


def is_allowed(attempt: Callable[[], object]) -> bool:
    try:
        attempt()
    except redis.exceptions.NoPermissionError, psycopg.errors.InsufficientPrivilege:
        return False
    except CommandError as error:
        # The command first looks for the map among those that the user may read.
        assert "lacks the grant" in str(error) or "there is no map" in str(error), error
        return False
    return True


def check_no_login(grid: Grid, peer: int, login: dict[str, str]) -> None:
    try:
        grid.run(grid.programs[peer], "get", "shop", "key", peer=peer, login=login)
    except CommandError as error:
        assert "KS6004" in str(error), error
    else:
        raise AssertionError(f"n{peer} accepts {login}")


class Users:
    def __init__(self, grid: Grid) -> None:
        self.grid = grid
        run = partial(grid.run, grid.old)
        run("user", "create", "root", "--grant", "admin", "--password-stdin", stdin=PASSWORD)
        grid.token = run("token", "create", "root", login={"KEYSTEAD_USER": "root", "KEYSTEAD_PASSWORD": PASSWORD})
        for name, (grant, _) in USERS.items():
            run("user", "create", name, "--grant", grant, "--password-stdin", stdin=PASSWORD)
        self.tokens = {name: run("token", "create", name) for name in USERS}
        self.revoked = run("token", "create", "viewer")
        run("token", "revoke", self.revoked.split("_")[1])
        run("put", "shop", "key", "value")
        self.listed = json.loads(run("user", "list", "--json"))

    def check(self, peer: int) -> None:
        """Logs in at a peer with tokens over gRPC, and with passwords over the other protocols."""
        grid = self.grid
        assert json.loads(grid.run(grid.old, "user", "list", "--json", peer=peer)) == self.listed
        for name, (_, rights) in USERS.items():
            run = partial(grid.run, grid.old, peer=peer, login={"KEYSTEAD_TOKEN": self.tokens[name]})
            with (
                redis_load.connect(grid, peer, username=name, password=PASSWORD) as client,
                sql_load.connect(grid, peer, name, PASSWORD) as connection,
            ):
                attempts = {
                    "get": partial(run, "get", "shop", "key"),
                    "put": partial(run, "put", "shop", "key", "value"),
                    "drop": partial(run, "drop", "shop"),
                    "Redis GET": partial(client.get, "greeting"),
                    "Redis SET": partial(client.set, "greeting", "hello"),
                    "SELECT": partial(connection.execute, "SELECT * FROM maps.shop"),
                }
                allowed = {what for what, attempt in attempts.items() if is_allowed(attempt)}
            assert allowed == rights, f"n{peer} allows {name} {allowed}, not {rights}"
        check_no_login(grid, peer, {})
        check_no_login(grid, peer, {"KEYSTEAD_TOKEN": self.revoked})
        check_no_login(grid, peer, {"KEYSTEAD_USER": "shop", "KEYSTEAD_PASSWORD": "another password"})
