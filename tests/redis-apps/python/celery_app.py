"""Celery with one server as its broker and result backend, and its default prefork worker."""

import os
from collections import deque

import celery
import redis
from support import PATIENCE, URL, eventually, expect, expect_each_ran_once, record, recorded, worker

app = celery.Celery("celery_app", broker=URL, backend=URL)


@app.task
def square(n: int) -> int:
    record("ran", n)
    return n * n


@app.task
def total(numbers: list[int]) -> int:
    return sum(numbers)


@app.task(bind=True)
def flaky(task: celery.Task) -> int:
    if task.request.retries < 2:
        raise task.retry(countdown=0.5)
    return task.request.retries


@app.task
def broken() -> None:
    raise ValueError("planned")


def expect_empty_broker() -> None:
    eventually(lambda: redis.from_url(URL).exists("celery", "unacked", "unacked_index"), 0)


def main() -> None:
    with worker("celery", "--app", "celery_app", "worker"):
        for n, result in enumerate([square.delay(n) for n in range(20)]):
            expect(result.get(PATIENCE), n * n)
        expect(celery.group(square.s(n) for n in range(20, 30))().get(PATIENCE), [n * n for n in range(20, 30)])
        chord = celery.chord(square.s(n) for n in range(30, 40))(total.s())
        expect(chord.get(PATIENCE), sum(n * n for n in range(30, 40)))
        expect(flaky.delay().get(PATIENCE), 2)
        failure = broken.delay()
        expect((repr(failure.get(PATIENCE, propagate=False)), failure.state), ("ValueError('planned')", "FAILURE"))
        expect(len(app.control.ping(timeout=PATIENCE, limit=1)), 1)
        expect_empty_broker()
    expect_each_ran_once(40)
    print(f"passed: Celery {celery.__version__}")


def failover() -> None:
    """Keeps up to 200 jobs in flight, until there were JOBS of them and the file `stop` exists."""
    ids, pending = [], deque()

    def finish_oldest() -> None:
        n, result = pending.popleft()
        expect(result.get(2 * PATIENCE), n * n)

    with worker("celery", "--app", "celery_app", "worker"):
        while len(ids) < int(os.environ["JOBS"]) or not os.path.exists("stop"):
            result = square.delay(len(ids))
            pending.append((len(ids), result))
            ids.append(result.id)
            if len(pending) == 200:
                finish_oldest()
        while pending:
            finish_oldest()
        expect_empty_broker()
    # The results above arrived by pub/sub. These are the stored ones.
    for n, task_id in enumerate(ids):
        expect(app.backend.get_task_meta(task_id, cache=False)["result"], n * n)
    ran = recorded("ran")
    expect(set(range(len(ids))) - set(map(int, ran)), set())
    print(f"passed: {len(ids)} jobs, none lost, {len(ran) - len(ids)} repeated")
