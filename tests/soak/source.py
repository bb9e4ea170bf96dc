"""The PostgreSQL server whose changes are captured."""

import secrets
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from grid import PATIENCE_SECONDS, Grid
from journal import AbortError
from network import CLIENTS

_AS_POSTGRES = ["setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups", "--pdeathsig=QUIT"]


@contextmanager
def postgres(grid: Grid) -> Iterator[str]:
    """Runs a server that takes only TLS connections, and yields its owner's connection string."""
    programs = max(Path("/usr/lib/postgresql").glob("*/bin/initdb"), key=lambda path: float(path.parts[-3])).parent
    password, port = secrets.token_hex(12), str(grid.ports["source"])
    grid.certify("source", CLIENTS)
    # The run's folder may be closed to the user postgres.
    with tempfile.TemporaryDirectory() as name, (grid.folder / "postgres.log").open("w") as log:
        home = Path(name)
        (home / "password").write_text(password)
        (home / "hba.conf").write_text("hostssl all all all scram-sha-256\n")
        for file in ("source.crt", "source.key"):
            shutil.copy(grid.certificates / file, home)
        for path in (home, *home.iterdir()):
            shutil.chown(path, "postgres")
        initdb = [f"{programs}/initdb", "-D", "data", "-U", "owner", "--pwfile=password", "--no-locale", "--no-sync"]
        subprocess.run([*_AS_POSTGRES, *initdb, "--encoding=UTF8"], cwd=home, stdout=log, stderr=log, check=True)
        command = [f"{programs}/postgres", "-D", "data", "-h", CLIENTS, "-p", port, "-k", "", "--wal_level=logical"]
        command += [f"--hba_file={home}/hba.conf", "--ssl=on"]
        command += [f"--ssl_cert_file={home}/source.crt", f"--ssl_key_file={home}/source.key"]
        server = subprocess.Popen([*_AS_POSTGRES, *command], cwd=home, stdout=log, stderr=log)
        try:
            deadline = time.monotonic() + PATIENCE_SECONDS
            while subprocess.run([f"{programs}/pg_isready", "-q", "-h", CLIENTS, "-p", port]).returncode != 0:
                if server.poll() is not None or time.monotonic() > deadline:
                    raise AbortError(f"PostgreSQL did not start; see {log.name}")
                time.sleep(0.5)
            tls = f"sslmode=verify-full sslrootcert='{grid.ca}'"
            yield f"host={CLIENTS} port={port} dbname=postgres user=owner password={password} {tls}"
        finally:
            server.send_signal(signal.SIGQUIT)
            server.wait()
