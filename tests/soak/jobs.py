"""A job queue over Redis: RQ, with a producer and two workers."""

import os
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import redis
import rq
from connections import Link, choose_peer, open_redis, redis_url
from grid import PATIENCE_SECONDS, Grid
from journal import Journal
from ledger import RETENTION_SECONDS, Ledger, Row
from network import TIED
from rq.job import Job
from workload import Context, Workload

_USER = "queue"
_QUEUE = "squares"
_LONGEST_QUEUE = 10
# How long an audit waits for a job that has left the queue.
_JOB_SECONDS = 20


class _Worker:
    """Keeps a process of job_worker.py running."""

    def __init__(self, name: str, grid: Grid, journal: Journal, *, roams: bool) -> None:
        self.name, self.runs, self.exits = name, grid.folder / f"runs-{name}.txt", 0
        self._grid, self._journal, self._roams = grid, journal, roams
        self._process: subprocess.Popen[str] | None = None
        self._seen_alive, self._size = time.monotonic(), 0
        self.runs.touch()

    def supervise(self) -> bool:
        """Returns whether the worker has run a job since the last call."""
        if self._process and self._process.poll() is not None:
            self._journal.error(f"jobs/{self.name}", self._process.communicate()[0].strip(), self._seen_alive)
            self._process = None
            self.exits += 1
        if not self._process:
            url = redis_url(self._grid, _USER, choose_peer(self._grid) if self._roams else self._grid.veteran)
            self._process = subprocess.Popen(
                [*TIED, sys.executable, str(Path(__file__).with_name("job_worker.py"))],
                env={**os.environ, "REDIS_URL": url, "RUNS_FILE": str(self.runs)},
                stdout=subprocess.PIPE,
                stderr=subprocess.DEVNULL,
                text=True,
            )
        self._seen_alive = time.monotonic()
        before, self._size = self._size, self.runs.stat().st_size
        return self._size > before


def _is_refusal(error: Exception) -> bool:
    return isinstance(error, redis.exceptions.ClusterDownError)


class Jobs(Workload):
    """Every job must run once and store its result.

    A worker that exits may hold a job, which RQ does not repeat. As an operator would, the audit enqueues it again if
    it has not run. It accepts one such job for each exit, and only if RQ still has it among the unfinished ones.
    """

    def __init__(self, context: Context) -> None:
        super().__init__("jobs", context)
        self._random = context.random(self.name)
        self._ledger = Ledger(self.grid.folder / "ledger-jobs.jsonl")
        self._settled: set[int] = set()
        self._interrupted = 0
        self.grid.create_user(_USER, "write:map:redis")
        self._producer = Link(open_redis, self.grid, _USER, roams=True)
        self._workers = [
            _Worker(name, self.grid, self.journal, roams=name == "roaming") for name in ("staying", "roaming")
        ]
        self.add_client("enqueue", 0.5, self._enqueue)
        for worker in self._workers:
            self.add_client(worker.name, 1, worker.supervise)

    def _enqueue(self) -> bool:
        """Enqueues two jobs. Waiting clients have no order across peers, so one worker could win every single job."""
        with self._producer.use() as connection:
            queue = rq.Queue(_QUEUE, connection)
            if queue.count >= _LONGEST_QUEUE:
                return False
            for _ in range(2):
                value = self._random.randrange(1_000_000)
                with self._ledger.attempt((value,), _is_refusal) as number:
                    queue.enqueue("job_worker.square", number, value, job_id=str(number), result_ttl=RETENTION_SECONDS)
        return True

    def _runs(self) -> Counter[int]:
        return Counter(int(line) for worker in self._workers for line in worker.runs.read_text().split())

    def _receipts(self, connection: redis.Redis) -> Iterator[tuple[int, Row]]:
        ids = {key.decode().removeprefix("rq:job:") for key in connection.scan_iter("rq:job:*", count=1_000)}
        for job in Job.fetch_many([each for each in ids if each.isdigit()], connection):
            if job:
                yield int(job.id), tuple(job.args[1:])

    def _await_results(self, queue: rq.Queue) -> list[int]:
        """Waits for the results of the new jobs, and returns the jobs that have none."""
        deadline, emptied = time.monotonic() + PATIENCE_SECONDS, time.monotonic()
        waiting = [each for each in self._ledger.applied() if each.id not in self._settled]
        while waiting and time.monotonic() < min(deadline, emptied + _JOB_SECONDS):
            if queue.count:
                emptied = time.monotonic()
            for operation in waiting:
                if Job(str(operation.id), queue.connection).return_value() == operation.row[0] ** 2:
                    self._settled.add(operation.id)
            waiting = [each for each in waiting if each.id not in self._settled]
            time.sleep(1 if waiting else 0)
        return [each.id for each in waiting]

    def _recover(self, queue: rq.Queue, numbers: list[int]) -> Iterator[str]:
        self._interrupted += len(numbers)
        if self._interrupted > (exits := sum(worker.exits for worker in self._workers)):
            yield f"the jobs {numbers} have no result, which makes {self._interrupted} after {exits} exits of workers"
        places = (queue.intermediate_queue, queue.started_job_registry, queue.failed_job_registry)
        unfinished = {each for place in places for each in place.get_job_ids()}
        for number in numbers:
            job = queue.fetch_job(str(number))
            if job is None or job.id not in unfinished:
                yield f"job {number} has no result, and is not among the unfinished jobs"
                self._settled.add(number)
                continue
            queue.intermediate_queue.remove(job.id)
            job.delete()
            if number in self._runs():
                # The job's hash is its receipt, so it stays for as long as that of a finished one.
                job.save()
                queue.connection.expire(job.key, RETENTION_SECONDS)
                self._settled.add(number)
            else:
                queue.enqueue("job_worker.square", *job.args, job_id=job.id, result_ttl=RETENTION_SECONDS)

    def audit(self) -> Iterator[str]:
        with open_redis(self.grid, _USER, self.grid.veteran) as connection:
            queue = rq.Queue(_QUEUE, connection)
            yield from self._ledger.reconcile(lambda: self._receipts(connection))
            # The connection of a worker that has exited can still take the job that is enqueued again.
            for _ in range(3):
                if unfinished := self._await_results(queue):
                    yield from self._recover(queue, unfinished)
        runs, applied = self._runs(), {operation.id for operation in self._ledger.applied()}
        for number in sorted(applied | runs.keys()):
            if runs[number] != (number in applied):
                yield f"job {number} has run {runs[number]} times: {self._ledger.operations()[number]}"

    def tamper(self) -> None:
        with open_redis(self.grid, _USER, self.grid.veteran) as connection:
            rq.Queue(_QUEUE, connection).push_job_id(str(max(self._settled)))
        time.sleep(_JOB_SECONDS)

    def counts(self) -> dict[str, int]:
        exits = sum(worker.exits for worker in self._workers)
        return {**self._ledger.counts(), "worker_exits": exits, "interrupted": self._interrupted}
