"""What peers do about workers that are slow, missing, rolled back or restored."""

import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import function_probes
import probes
import pytest
from peers import TIMEOUT, Peers, eventually, wait_for_rows, wait_for_version, workers

import keystead
from keystead import Client
from keystead.worker import Worker

pytestmark = pytest.mark.slow


@pytest.fixture
def hosts(tmp_path: Path) -> Iterator[Peers]:
    with Peers(tmp_path, options=("--worker-python", sys.executable)) as peers:
        yield peers


@pytest.fixture
def db(hosts: Peers) -> Iterator[Client]:
    with keystead.connect(hosts.endpoints, timeout=TIMEOUT) as grid:
        yield grid


def deploy(db: Client, directory: Path, source: str) -> None:
    (directory / "app.py").write_text(f"import keystead, time\n{source}\n")
    wait_for_version(db, "app", db.apps.deploy(directory / "app.py").active_version)


def test_a_peer_that_missed_a_rollback_does_not_start_that_version(hosts: Peers, db: Client, tmp_path: Path) -> None:
    mark, task = tmp_path / "started", "@keystead.task\ndef one(ctx): return 1"
    deploy(db, tmp_path, task)
    deploy(db, tmp_path, f"open({str(mark)!r}, 'w')\n{task}")
    hosts.kill(2)
    hosts.command("app", "rollback", "app")
    mark.unlink()
    hosts.kill(0)
    hosts.kill(1)
    log = tmp_path / "n2.log"
    log.unlink()
    # Alone, it cannot learn of the rollback. An attempt to load the file would be logged as failed after 10 s.
    hosts.start(2)
    time.sleep(15)
    assert "a worker is started again" not in log.read_text()
    hosts.start(0)
    hosts.start(1)
    hosts.add()
    eventually(lambda: [worker.version for worker in workers(db, "app")] == [1] * 4)
    assert not mark.exists()


def test_a_slow_removal_cannot_delete_the_file_of_the_next_deployment(hosts: Peers, db: Client, tmp_path: Path) -> None:
    task = "@keystead.task\ndef one(ctx): return 1"
    deploy(db, tmp_path, task)
    files = db.map("keystead:apps")
    [chunk] = files.scan()
    db.apps.remove("app")
    deploy(db, tmp_path, task)
    # The removal's last step, as if it arrived only now.
    files.delete(chunk.key)
    assert files.size() == 1
    hosts.add()
    eventually(lambda: [worker.version for worker in workers(db, "app")] == [1] * 4)


def test_doctor_names_a_task_that_no_connected_worker_has(hosts: Peers, db: Client) -> None:
    with Worker(db, [probes.echo], app="own"):
        pass
    other = keystead.task(lambda ctx: 1, name="other")
    with Worker(db, [other], app="own"), keystead.connect(hosts.endpoints, timeout=1) as hasty:
        with pytest.raises(keystead.KeysteadError):
            hasty.task("echo", "a", 1)
        assert 'no connected worker has the task "echo"' in repr(db.cluster.doctor())


def test_doctor_names_a_function_whose_app_was_removed(db: Client, tmp_path: Path) -> None:
    source = "@keystead.function\ndef twice(v: int) -> int: return 2 * v"
    deploy(db, tmp_path, source)
    db.sql("CREATE TABLE t (v INT); CREATE MATERIALIZED VIEW m AS SELECT twice(v) AS w FROM t")
    db.apps.remove("app")
    db.sql("INSERT INTO t VALUES (4)")
    eventually(lambda: "function twice" in repr(db.cluster.doctor()), 0.3)
    deploy(db, tmp_path, source)
    wait_for_rows(db, "SELECT * FROM m", [(8,)])
    assert "function twice" not in repr(db.cluster.doctor())


def test_a_row_that_hangs_stops_its_job_until_the_code_is_corrected(hosts: Peers, db: Client, tmp_path: Path) -> None:
    source = "@keystead.function(timeout=3)\ndef nap(v: int) -> int: return v if v != {} else time.sleep(600)"
    deploy(db, tmp_path, source.format(70))
    db.sql("CREATE TABLE t (v INT)")
    db.sql("SET 'pipeline.on-error' = 'dead-letter'; CREATE MATERIALIZED VIEW m AS SELECT SUM(nap(v)) AS s FROM t")
    db.sql("INSERT INTO t VALUES " + ", ".join(f"({v})" for v in range(100)))
    eventually(lambda: "FAILED" in repr(db.sql("SHOW JOBS").fetchall()), 0.3)
    assert "ran longer" in repr(db.sql("SHOW JOBS").fetchall())
    deploy(db, tmp_path, source.format(-1))
    hosts.command("pipeline", "resume", "view-m")
    wait_for_rows(db, "SELECT * FROM m", [(4950,)])


def test_a_call_may_outlast_the_watchdog_and_its_job(db: Client) -> None:
    begun, release = threading.Semaphore(0), threading.Event()

    @keystead.function(timeout=600)
    def held(v: int) -> int:
        begun.release()
        release.wait()
        return v

    with Worker(db, [held], app="own"), ThreadPoolExecutor(8) as pool:
        try:
            db.sql("CREATE TABLE t (v INT)")
            for view in ("kept", "dropped"):
                db.sql(f"CREATE MATERIALIZED VIEW {view} AS SELECT held(v) AS v FROM t")
            db.sql("INSERT INTO t VALUES (1)")
            # More than a peer has threads for SQL.
            queries = [pool.submit(lambda: db.sql("SELECT held(2)").fetchall()) for _ in range(8)]
            assert all(begun.acquire(timeout=TIMEOUT) for _ in range(10))
            db.sql("DROP MATERIALIZED VIEW dropped")
            # The watchdog would end a step after 90 s at most.
            time.sleep(95)
        finally:
            release.set()
        assert [query.result() for query in queries] == [[(2,)]] * 8
        wait_for_rows(db, "SELECT * FROM kept", [(1,)])


def test_a_backup_has_the_state_of_each_kind_of_function(hosts: Peers, db: Client, tmp_path: Path) -> None:
    hosts.command("deploy", function_probes.__file__)
    db.sql("""CREATE FUNCTION doubled AS 'function_probes.twice'; CREATE TABLE t (id INT PRIMARY KEY, v INT);
        CREATE MATERIALIZED VIEW sums AS SELECT add_up(doubled(v)) AS n FROM t;
        CREATE MATERIALIZED VIEW steps AS SELECT * FROM balance(TABLE t PARTITION BY id, 1);
        INSERT INTO t VALUES (1, 3), (2, 4); FLUSH""")
    backup = db.backups.create(tmp_path / "backup")
    (tmp_path / "other").mkdir()
    with (
        Peers(tmp_path / "other", options=hosts.options) as others,
        keystead.connect(others.endpoints, timeout=TIMEOUT) as restored,
    ):
        restored.backups.restore(backup.url)
        restored.sql("UPDATE t SET v = doubled(5) WHERE id = 1")
        wait_for_rows(restored, "SELECT * FROM sums", [(28,)])
        wait_for_rows(restored, "SELECT * FROM steps", [(1, 0), (1, 3), (1, 10), (2, 4)])
