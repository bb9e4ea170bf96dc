"""RQ with its default forking worker, and the scheduler that delayed jobs need."""

from datetime import timedelta

import redis
import rq
from support import URL, eventually, expect, expect_each_ran_once, record, recorded, worker


def square(n: int) -> int:
    record("ran", n)
    return n * n


def flaky() -> int:
    record("attempts", "flaky")
    if len(recorded("attempts")) < 3:
        raise ValueError("planned")
    return len(recorded("attempts"))


def broken() -> None:
    raise ValueError("planned")


def main() -> None:
    queue = rq.Queue(connection=redis.from_url(URL))
    jobs = [queue.enqueue(square, n) for n in range(10)]
    jobs.append(queue.enqueue(square, 10, depends_on=jobs[-1]))
    jobs.append(queue.enqueue_in(timedelta(seconds=2), square, 11))
    expect([job.get_status() for job in jobs[-3:]], ["queued", "deferred", "scheduled"])
    retried = queue.enqueue(flaky, retry=rq.Retry(max=2))
    failure = queue.enqueue(broken)
    with worker("rq", "worker", "--url", URL, "--with-scheduler"):
        eventually(lambda: [job.return_value(refresh=True) for job in jobs], [n * n for n in range(12)])
        eventually(lambda: retried.return_value(refresh=True), 3)
        eventually(queue.failed_job_registry.get_job_ids, [failure.id])
        assert "ValueError: planned" in failure.latest_result().exc_string
        eventually(lambda: [each.successful_job_count for each in rq.Worker.all(queue=queue)], [13])
    expect((queue.count, queue.started_job_registry.count, queue.finished_job_registry.count), (0, 0, 13))
    expect(rq.Worker.count(queue=queue), 0)
    expect_each_ran_once(12)
    print(f"passed: RQ {rq.VERSION}")
