"""Deployed apps, on peers that run Python."""

import os
import runpy
import signal
import sys
import threading
import zipfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import probes
import pytest
from peers import TIMEOUT, Peers, connect_aio, eventually, processes, wait_for_version, workers

import keystead
from keystead import JSON, TEXT, Client
from keystead.worker import Worker

BANK = Path(__file__).parents[3] / "examples/python/bank.py"
MEMORY_MIB = 200


@pytest.fixture(scope="module")
def hosts(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Peers]:
    options = ("--worker-python", sys.executable, "--worker-memory", f"{MEMORY_MIB}MiB")
    with Peers(tmp_path_factory.mktemp("hosts"), options=options) as peers:
        yield peers


@pytest.fixture(scope="class")
def grid(hosts: Peers) -> Iterator[Client]:
    """Leaves the grid empty after a class, or after a test outside one."""
    with keystead.connect(hosts.endpoints, timeout=TIMEOUT) as grid:
        yield grid
        empty(grid)
    eventually(lambda: not processes(hosts.directory))


def empty(grid: Client) -> None:
    for app in grid.apps.list().apps:
        grid.apps.remove(app.name)
    for name in grid.maps():
        grid.drop_map(name)


def task_source(name: str, result: str) -> str:
    return f"import keystead, os\n@keystead.task(name={name!r})\ndef _(ctx): return {result}\n"


class TestOneApp:
    @pytest.fixture(scope="class", autouse=True)
    @staticmethod
    def deployed(hosts: Peers, grid: Client) -> None:
        grid.create_map("notes", TEXT, JSON)
        hosts.command("deploy", probes.__file__)

    def test_an_exception_shows_the_users_frames(self, hosts: Peers, grid: Client) -> None:
        with pytest.raises(keystead.TaskError, match=r"(?s)KS4002.*ZeroDivisionError.*probes.py.*1 // 0") as failed:
            grid.task("fail", "a", "divide")
        assert failed.value.cause.count('File "') == 1
        eventually(lambda: "return 1 // 0" in hosts.command("app", "logs", "probes"))
        for how, error in [("refuse", "KS4001"), ("exit", "KS4002.*SystemExit"), ("long message", "KS4002.*Value")]:
            with pytest.raises(keystead.TaskError, match=error):
                grid.task("fail", "a", how)
        assert "a" not in grid.map("notes") and not any(worker.restarts for worker in workers(grid, "probes"))

    def test_a_scan_may_exceed_the_default_size_of_a_message(self, grid: Client) -> None:
        notes = grid.map("notes")
        for number in range(9):
            notes[f"{{big}}{number}"] = "x" * 500_000
        assert grid.task("count", "big") == 9

    def test_a_refused_or_repeated_file_changes_nothing(self, grid: Client, tmp_path: Path) -> None:
        before, file = (grid.apps.list().apps, grid.map("keystead:apps").size()), tmp_path / "new.py"
        for app, source, error in [
            ("probes", "\nimport absent", r"(?s)new.py\", line 2.*No module named 'absent'"),
            ("other", task_source("pid", "1"), "app probes has a task"),
            ("other", task_source("rolling-total", "1"), "built in"),
        ]:
            file.write_text(source)
            with pytest.raises(keystead.KeysteadError, match=error):
                grid.apps.deploy(file, name=app)
        with pytest.raises(keystead.ConflictError, match="deployed"):
            Worker(grid, [probes.echo], app="probes").run()
        with pytest.raises(keystead.NotFoundError):
            grid.apps.activate("probes", 2)
        assert grid.apps.deploy(probes.__file__).active_version == 1
        assert (grid.apps.list().apps, grid.map("keystead:apps").size()) == before

    def test_after_an_overrun_a_worker_is_replaced_or_reconnects(self, hosts: Peers, grid: Client) -> None:
        before, release = set(processes(hosts.directory)), threading.Event()
        own = keystead.task(lambda ctx, hang: hang and release.wait(TIMEOUT), name="own")
        with Worker(grid, [own], app="own"), ThreadPoolExecutor() as pool:
            calls = [pool.submit(grid.task, "fail", "a", "hang"), pool.submit(grid.task, "own", "b", True)]
            assert [call.exception().code for call in calls] == ["KS4003"] * 2
            assert grid.task("own", "b", False) is False
            release.set()
        grid.apps.remove("own")
        eventually(lambda: before - set(processes(hosts.directory)))
        assert grid.task("steps", "a", [["get", "a"]]) == [None]

    def test_a_worker_with_too_much_memory_is_replaced(self, hosts: Peers, grid: Client) -> None:
        pid = grid.task("hoard", "a", MEMORY_MIB)
        eventually(lambda: str(pid) not in processes(hosts.directory))
        assert grid.task("pid", "a") != pid
        eventually(lambda: any("of --worker-memory" in log.read_text() for log in hosts.directory.glob("*.log")))

    def test_a_changed_file_is_never_run(self, grid: Client, tmp_path: Path) -> None:
        files = grid.map("keystead:apps")
        [chunk] = files.scan("probes/")
        files[chunk.key] = f"open({str(tmp_path / 'ran')!r}, 'w')".encode().ljust(len(chunk.value))
        os.kill(grid.task("pid", "a"), signal.SIGKILL)
        eventually(lambda: any("has been changed" in (worker.problem or "") for worker in workers(grid, "probes")))
        grid.apps.deploy(probes.__file__)
        wait_for_version(grid, "probes", 1)
        assert not (tmp_path / "ran").exists()

    def test_a_backup_restores_a_removed_app(self, hosts: Peers, grid: Client, tmp_path: Path) -> None:
        grid.drop_map("notes")
        apps, backup = grid.apps.list().apps, grid.backups.create(tmp_path / "backup")
        assert processes(hosts.directory)
        hosts.command("app", "remove", "probes")
        eventually(lambda: not processes(hosts.directory))
        with pytest.raises(keystead.NotFoundError):
            grid.task("pid", "a")
        empty(grid)
        for taken in ("probes", "other"):  # The app's name, and a task's.
            with Worker(grid, [probes.echo], app=taken), pytest.raises(keystead.KeysteadError, match=f"app {taken}"):
                grid.backups.restore(backup.url)
            assert grid.maps() == []
            grid.apps.remove(taken)
        grid.backups.restore(backup.url)
        wait_for_version(grid, "probes", 1)
        assert grid.apps.list().apps == apps and str(grid.task("pid", "a")) in processes(hosts.directory)


async def test_a_wheel_is_deployed(hosts: Peers, grid: Client, tmp_path: Path) -> None:
    file = tmp_path / "shop-1.0-py3-none-any.whl"
    with zipfile.ZipFile(file, "w") as wheel:
        wheel.writestr("shop/__init__.py", task_source("top", "1"))
        wheel.writestr("shop/extra.py", task_source("extra", "os.path.getsize(__file__[:-2] + 'bin')"))
        wheel.writestr("shop-1.0.data/purelib/shop/extra.bin", bytes(600_000))  # Several chunks.
        wheel.writestr("shop-1.0.dist-info/METADATA", "Name: shop\nVersion: 1.0\n")
    async with connect_aio(hosts.endpoints) as client:
        assert (await client.apps.deploy(file)).tasks == ("top",)
        with zipfile.ZipFile(file, "a") as wheel:
            wheel.writestr("unlisted.py", "raise ValueError")
            wheel.writestr("shop-1.0.dist-info/entry_points.txt", "[keystead]\ntasks = shop.extra\n")
        assert (await client.apps.deploy(file)).tasks == ("extra", "top")
        wait_for_version(grid, "shop", 2)
        assert await client.task("extra", "a") == 600_000
        assert (await client.apps.activate("shop", 1)).tasks == ("top",)


def test_the_examples_balances_are_exact_through_faults(
    hosts: Peers, grid: Client, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    hosts.command("deploy", str(BANK))
    monkeypatch.setattr(keystead, "connect", lambda connect=keystead.connect: connect(hosts.endpoints, timeout=TIMEOUT))
    runpy.run_path(str(BANK), run_name="__main__")
    printed = capsys.readouterr().out.splitlines()
    assert printed[1] == "{'number': 2, 'balance': 20}" and "insufficient_funds" in printed[2]

    accounts, opening, stop = grid.map("accounts"), 10**9, threading.Event()
    receipts: dict[str, list[dict[str, int]]] = {key: [] for key in "abcd"}
    accounts.put_many({key: {"balance": opening} for key in receipts})

    def debit(key: str) -> None:
        while not stop.wait(0.15):
            receipts[key].append(grid.task("debit", key, {"amount": 3}))

    def wait_for_debits() -> None:
        goals = {key: len(done) + 4 for key, done in receipts.items()}
        eventually(lambda: any(it.done() for it in load) or all(len(receipts[key]) >= goals[key] for key in goals))

    own = keystead.task(lambda ctx: None, name="own")
    with Worker(grid, [own], app="own"), ThreadPoolExecutor(8) as pool:
        load = [pool.submit(debit, key) for key in [*receipts] * 2]
        try:
            wait_for_debits()
            (tmp_path / "bank.py").write_text(BANK.read_text() + task_source("pid", "os.getpid()"))
            hosts.command("deploy", str(tmp_path / "bank.py"))
            os.kill(grid.task("pid", "a"), signal.SIGKILL)
            wait_for_debits()
            leader = eventually(lambda: grid.cluster.explain("a").partition.leader)
            eventually(lambda: processes(hosts.directory / leader))
            hosts.kill(int(leader[1:]))
            eventually(lambda: not processes(hosts.directory / leader))
            wait_for_debits()
            hosts.add()
            wait_for_version(grid, "bank", 2)
            wait_for_version(grid, "own", 1)
            hosts.command("app", "rollback", "bank")
            wait_for_version(grid, "bank", 1)
            wait_for_debits()
        finally:
            stop.set()
    assert [each.exception() for each in load] == [None] * 8
    for key, done in receipts.items():
        expected = [{"number": number, "balance": opening - 3 * number} for number in range(1, len(done) + 1)]
        assert sorted(done, key=lambda receipt: receipt["number"]) == expected
        assert accounts[key] == {"balance": opening - 3 * len(done), "debits": len(done)}
