"""TLS, tokens and passwords."""

import json
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import probes
import pytest
from peers import TIMEOUT, Peers, Proxy, connect_aio, eventually, failure_of, lose_reply, run, worker_process

import keystead
from keystead import INT, TEXT, Tls
from keystead._channels import Channels

PASSWORD = "correct: horse é battery"


@pytest.fixture(scope="module")
def certificates(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("certificates")
    run("cert", "ca", "--dir", directory)
    run("cert", "peer", "peer", "--dir", directory, "--host", "127.0.0.1")
    return directory


@pytest.fixture(scope="module")
def secured(tmp_path_factory: pytest.TempPathFactory, certificates: Path) -> Iterator[Peers]:
    files = {"ca": "ca.crt", "cert": "peer.crt", "key": "peer.key"}
    options = tuple(f"--tls-{option}={certificates / file}" for option, file in files.items())
    with Peers(tmp_path_factory.mktemp("secured"), options) as peers:
        peers.command("user", "create", "admin", "--grant", "admin", "--password-stdin", stdin=PASSWORD + "\n")
        peers.command("user", "create", "shop", "--grant", "write:map:shop-*", "--no-password")
        yield peers


@pytest.fixture
def tls(certificates: Path) -> Tls:
    return Tls(ca=certificates / "ca.crt")


def connect(peers: Peers, **options: Any) -> keystead.Client:
    return keystead.connect(peers.endpoints, **({"timeout": TIMEOUT} | options))


def test_a_password_reaches_every_service(secured: Peers, tls: Tls) -> None:
    with connect(secured, tls=tls, user="admin", password=PASSWORD) as grid:
        counters = grid.create_map("counters", TEXT, INT)
        with counters.watch() as watch:
            assert counters.increment("a") == next(watch).value == 1
        assert grid.sql("SELECT __value FROM counters").fetchall() == [(1,)]
        assert grid.scatter("top-k", {"map": "counters", "k": 1})["top"][0]["key"] == "a"
        tally = grid.launch("tally")
        with tally.pusher("events", "p") as pusher:
            pusher.send({"key": "a", "amount": 3})
        assert next(tally.subscribe("changes")).value["total"] == 3


def test_a_token_has_its_users_grants_until_it_is_revoked(
    secured: Peers, certificates: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with connect(secured, tls=Tls(*(certificates / file for file in ("ca.crt", "peer.crt", "peer.key")))) as admin:
        admin.create_map("shop-stock", TEXT, INT)
        admin.create_map("payroll", TEXT, INT)
    token = secured.command("token", "create", "shop")
    [listed] = json.loads(secured.command("token", "list", "shop", "--json"))["tokens"]
    with monkeypatch.context() as patch:
        patch.setenv("KEYSTEAD_TOKEN", token)
        patch.setenv("KEYSTEAD_TLS_CA", str(certificates / "ca.crt"))
        grid = connect(secured)
    with grid:
        stock = grid.map("shop-stock")
        assert stock.increment("mug") == 1 and grid.maps() == ["shop-stock"]
        with pytest.raises(keystead.DeniedError, match="payroll") as denied:
            grid.sql("SELECT * FROM payroll")
        assert not isinstance(denied.value, keystead.AuthenticationError)

        watch = stock.watch()
        secured.command("token", "revoke", listed["id"])
        with pytest.raises(keystead.AuthenticationError):
            watch.poll(TIMEOUT)
        with pytest.raises(keystead.AuthenticationError) as refused:
            eventually(lambda: stock.get("mug") is None)
        assert token.strip() not in repr(refused.value)


def test_credentials_come_from_the_environment(
    secured: Peers, tls: Tls, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    token = secured.command("token", "create", "admin")
    monkeypatch.setenv("KEYSTEAD_USER", "admin")
    monkeypatch.setenv("KEYSTEAD_PASSWORD", PASSWORD)
    with connect(secured, tls=tls) as grid:
        assert grid.sql("SELECT 1").fetchall() == [(1,)]
    monkeypatch.setenv("KEYSTEAD_TOKEN_FILE", str(tmp_path / "token"))
    with pytest.raises(keystead.InvalidRequestError, match="KEYSTEAD_TOKEN_FILE"):
        connect(secured, tls=tls)
    (tmp_path / "token").write_text(token)
    with connect(secured, tls=tls) as grid:
        assert grid.sql("SELECT 1").fetchall() == [(1,)]


def test_wrong_credentials_are_refused(secured: Peers, tls: Tls) -> None:
    for credentials in ({}, {"token": "wrong-secret"}, {"user": "shop", "password": "wrong-secret"}):
        with pytest.raises(keystead.AuthenticationError) as refused:
            connect(secured, tls=tls, **credentials)
        assert refused.value.code == "KS6004" and refused.value.remedy and "wrong-secret" not in repr(refused.value)


def test_the_peers_certificate_is_verified(secured: Peers, tmp_path: Path) -> None:
    run("cert", "ca", "--dir", tmp_path)
    for foreign in (Tls(ca=tmp_path / "ca.crt"), Tls()):
        with pytest.raises(keystead.UnavailableError, match="pass the grid's CA"):
            connect(secured, tls=foreign)


@pytest.mark.skipif(sys.platform != "linux", reason="it needs the loopback address 127.0.0.2")
def test_the_peers_host_name_is_verified(secured: Peers, tls: Tls) -> None:
    with (
        closing(Proxy(secured.addresses[0], listen="127.0.0.2")) as unlisted,
        pytest.raises(keystead.UnavailableError, match="host name that the peer's certificate lists"),
    ):
        keystead.connect(unlisted.address, tls=tls, user="admin", password=PASSWORD, timeout=TIMEOUT)


def test_a_mismatch_of_tls_and_plaintext_is_explained(secured: Peers, peers: Peers, tls: Tls) -> None:
    with pytest.raises(keystead.KeysteadError, match="TLS"):
        connect(secured, timeout=2)
    with pytest.raises(keystead.UnavailableError, match="running with TLS"):
        connect(peers, tls=tls, timeout=2)


def test_credentials_stay_on_loopback_without_tls(monkeypatch: pytest.MonkeyPatch) -> None:
    class DialledError(Exception):
        pass

    def dial(_: Channels, address: str) -> None:
        raise DialledError(address)

    monkeypatch.setattr(Channels, "_channel", dial)
    for endpoints in ("grid.example:7401", "127.0.0.1:7401,192.0.2.1:7401", "127.0.0.1.example:7401"):
        with pytest.raises(keystead.DeniedError, match="plaintext"):
            keystead.connect(endpoints, token="t")
        for allowed in ({"token": "t", "allow_plaintext": True}, {"token": "t", "tls": Tls()}, {}):
            with pytest.raises(DialledError):
                keystead.connect(endpoints, **allowed)
    with pytest.raises(DialledError):
        keystead.connect("localhost:7401,[::1]:7401", token="t")


def test_a_leader_off_loopback_gets_no_plaintext_credentials(peers: Peers) -> None:
    with connect(peers, token="t") as grid, connect(peers, token="t", allow_plaintext=True) as trusting:
        remote = "192.0.2.1:7401"
        assert grid._transport.routes.choose(hint=remote) in peers.addresses
        assert trusting._transport.routes.choose(hint=remote) == remote


def test_wrong_settings_are_refused_without_quoting_secrets(peers: Peers, tmp_path: Path) -> None:
    (tmp_path / "text").write_text("secret")
    for options, text in [
        ({"token": "a\nsecret"}, "malformed"),
        ({"password": "secret"}, "user and password"),
        ({"tls": Tls(ca=tmp_path / "missing")}, "cannot read"),
        ({"tls": Tls(ca=tmp_path / "text")}, "holds no certificate"),
        ({"tls": Tls(cert=tmp_path / "text")}, "both cert and key"),
        ({"tls": Tls(cert="x", key="-----BEGIN PRIVATE KEY-----secret")}, "not a path"),
    ]:
        with pytest.raises(keystead.InvalidRequestError, match=text) as refused:
            connect(peers, **options)
        assert "secret" not in repr(refused.value).replace(str(tmp_path), "")


async def test_users_grants_and_tokens_are_managed(secured: Peers, tls: Tls, name: str) -> None:
    async with connect_aio(secured.addresses[0], tls=tls, user="admin", password=PASSWORD, discover=False) as grid:
        users = grid.users
        created = await users.create(name, "read:map:a")
        assert (created.grants, created.has_password) == (("read:map:a",), False) and created in await users.list()
        await users.grant(name, ["write:map:b*"])
        assert (await users.revoke(name, "read:map:a")).grants == ("write:map:b*",)
        assert (await users.set_password(name, PASSWORD)).has_password
        new = await users.create_token(name, name="till", expires_in=3600)
        assert new.token.expires_ms == new.token.created_ms + 3_600_000 and new.secret not in repr(new)
        async with connect_aio(secured.addresses[0], tls=tls, token=new.secret, discover=False) as own:
            me = await own.users.whoami()
            assert (me.user, me.method, me.token_id) == (name, "token", new.token.id)
            with pytest.raises(keystead.DeniedError):
                await own.users.grant(name, "admin")
            assert await users.tokens(name) == [new.token] and new.token.revoked_ms is None
            assert (await users.revoke_token(new.token.id)).revoked_ms
            with pytest.raises(keystead.AuthenticationError):
                await own.users.whoami()
        assert (await users.delete(name)).name == name
        with pytest.raises(keystead.NotFoundError):
            await users.delete(name)


def test_a_change_of_users_is_not_sent_twice(secured: Peers, tls: Tls, name: str) -> None:
    with keystead.connect(
        secured.addresses[0], tls=tls, user="admin", password=PASSWORD, timeout=TIMEOUT, discover=False
    ) as grid:
        for method, change in [("CreateUser", grid.users.create), ("CreateToken", grid.users.create_token)]:
            lose_reply(grid, f"Access/{method}")
            with pytest.raises(keystead.OutcomeUnknownError):
                change(name)
        assert len(grid.users.tokens(name)) == 1
        lose_reply(grid, "Cluster/Time")  # The probe before a change.
        assert grid.users.delete(name).name == name


def test_new_secrets_stay_on_loopback_without_tls(grid: keystead.Client, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("keystead.client.is_loopback", lambda _: False)
    users = grid.users
    for call in (
        lambda: users.create("a", password=PASSWORD),
        lambda: users.set_password("a", PASSWORD),
        lambda: users.create_token("a"),
    ):
        with pytest.raises(keystead.DeniedError, match="plaintext"):
            call()


def test_a_worker_needs_an_admin_and_ends_with_its_token(secured: Peers, tls: Tls, tmp_path: Path) -> None:
    file = tmp_path / "token"
    arguments = [probes.__file__, "--endpoint", secured.addresses[0], "--token-file", file]
    with connect(secured, tls=tls, user="admin", password=PASSWORD) as admin:
        admin.users.create("runner", "write")
        token = admin.users.create_token("runner")
        file.write_text(token.secret)
        with worker_process(*arguments, "--tls") as untrusting, worker_process(*arguments, "--tls-ca", tls.ca) as weak:
            assert "the grid's CA" in failure_of(untrusting) and "KS6004" in failure_of(weak)
        admin.users.grant("runner", "admin")
        with worker_process(*arguments, KEYSTEAD_TLS_CA=str(tls.ca)) as worker:
            eventually(lambda: [it.version for it in admin.apps.list().workers] == [1] * 3)
            assert admin.task("pid", "a") == worker.pid
            admin.users.delete("runner")
            assert "KS6004" in failure_of(worker)
        admin.apps.remove("probes")
