"""Dramatiq with its Redis broker and result backend. The broker's script touches keys that it does not declare."""

import time

import dramatiq
from dramatiq.brokers.redis import RedisBroker
from dramatiq.results import Results
from dramatiq.results.backends import RedisBackend
from support import PATIENCE, URL, eventually, expect, expect_each_ran_once, record, recorded, worker

broker = RedisBroker(url=URL)
broker.add_middleware(Results(backend=RedisBackend(url=URL)))
dramatiq.set_broker(broker)
TIMEOUT = PATIENCE * 1000


@dramatiq.actor(store_results=True)
def square(n: int) -> int:
    record("ran", n)
    return n * n


@dramatiq.actor(store_results=True)
def increment(n: int) -> int:
    return n + 1


@dramatiq.actor(store_results=True, min_backoff=200)
def flaky() -> int:
    record("attempts", "flaky")
    if len(recorded("attempts")) < 3:
        raise ValueError("planned")
    return len(recorded("attempts"))


@dramatiq.actor(max_retries=0)
def broken() -> None:
    raise ValueError("planned")


def result(message: dramatiq.Message) -> object:
    return message.get_result(block=True, timeout=TIMEOUT)


def main() -> None:
    with worker("dramatiq", "dramatiq_app"):
        expect(result(square.send(0)), 0)
        group = dramatiq.group(square.message(n) for n in range(1, 20)).run()
        expect(list(group.get_results(block=True, timeout=TIMEOUT)), [n * n for n in range(1, 20)])
        expect((square.message(20) | increment.message()).run().get_result(block=True, timeout=TIMEOUT), 401)
        sent = time.monotonic()
        expect(result(square.send_with_options(args=(21,), delay=1000)), 441)
        assert time.monotonic() - sent >= 0.99, "the delayed message ran early"
        expect(result(flaky.send()), 3)
        dead = broken.send().options["redis_message_id"]
        eventually(lambda: broker.client.zrange("dramatiq:default.XQ", 0, -1), [dead.encode()])
        broker.join("default", timeout=TIMEOUT)
    expect_each_ran_once(22)
    print(f"passed: Dramatiq {dramatiq.__version__}")
