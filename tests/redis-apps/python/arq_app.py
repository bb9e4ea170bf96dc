"""arq with its default worker."""

import asyncio

import arq
from arq.connections import RedisSettings
from support import PATIENCE, URL, expect, expect_each_ran_once, record, worker


async def square(_context: dict, n: int) -> int:
    record("ran", n)
    return n * n


async def flaky(context: dict) -> int:
    if context["job_try"] < 3:
        raise arq.Retry(defer=0.2)
    return context["job_try"]


async def broken(_context: dict) -> None:
    raise ValueError("planned")


class Settings:
    functions = (square, flaky, broken)
    redis_settings = RedisSettings.from_dsn(URL)


async def check() -> None:
    pool = await arq.create_pool(Settings.redis_settings)
    jobs = [await pool.enqueue_job("square", n) for n in range(20)]
    jobs.append(await pool.enqueue_job("square", 20, _job_id="unique"))
    expect(await pool.enqueue_job("square", 20, _job_id="unique"), None)
    jobs.append(await pool.enqueue_job("square", 21, _defer_by=2))
    retried, failure = await pool.enqueue_job("flaky"), await pool.enqueue_job("broken")
    expect([await job.result(PATIENCE) for job in jobs], [n * n for n in range(22)])
    deferred = await jobs[-1].result_info()
    assert (deferred.start_time - deferred.enqueue_time).total_seconds() >= 2, deferred
    expect(await retried.result(PATIENCE), 3)
    expect(repr(await asyncio.gather(failure.result(PATIENCE), return_exceptions=True)), "[ValueError('planned')]")
    expect(await pool.queued_jobs(), [])
    expect(len(await pool.all_job_results()), 24)
    await pool.aclose()


def main() -> None:
    with worker("arq", "arq_app.Settings"):
        asyncio.run(check())
    expect_each_ran_once(22)
    print(f"passed: arq {arq.VERSION}")
