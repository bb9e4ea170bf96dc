"""An RQ worker for the server in REDIS_URL. At its first error it prints that and exits, to be started again."""

import logging
import os
import sys
import time

import redis
import rq
from journal import describe
from redis.backoff import NoBackoff
from redis.retry import Retry


def square(number: int, argument: int) -> int:
    """The job. It records each run outside the grid."""
    with open(os.environ["RUNS_FILE"], "a") as runs:
        runs.write(f"{number}\n")
    # The other job of the pair then goes to the other worker.
    time.sleep(0.3)
    return argument * argument


def _exit(text: str) -> None:
    print(text, flush=True)
    os._exit(1)


class _ExitAtError(logging.Handler):
    """RQ catches most errors, logs them and goes on."""

    def emit(self, record: logging.LogRecord) -> None:
        error = sys.exc_info()[1]
        _exit(describe(error) if error else record.getMessage())


if __name__ == "__main__":
    logging.getLogger().addHandler(_ExitAtError(logging.ERROR))
    sys.excepthook = lambda _, error, __: _exit(describe(error))
    connection = redis.Redis.from_url(os.environ["REDIS_URL"], socket_connect_timeout=20, retry=Retry(NoBackoff(), 0))
    worker = rq.SimpleWorker(["squares"], connection=connection, worker_ttl=45, maintenance_interval=60)
    worker.work(logging_level="ERROR")
