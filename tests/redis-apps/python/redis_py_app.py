"""redis-py's default pipeline, which is a transaction, over keys in many slots."""

import random
from concurrent.futures import ThreadPoolExecutor

import redis
from support import URL, expect

ACCOUNTS = [f"account:{n}" for n in range(10)]
client = redis.from_url(URL, decode_responses=True)


def check_conflict() -> None:
    with client.pipeline() as pipe:
        pipe.watch("name", "visits")
        client.incr("visits")
        pipe.multi()
        pipe.set("name", "lost").rpush("history", "lost")
        try:
            pipe.execute()
        except redis.WatchError:
            expect((client.get("name"), client.lrange("history", 0, -1)), ("Ada", ["login"]))
        else:
            raise AssertionError("the transaction ran although a watched key had changed")


def transfer(seed: int) -> None:
    source, target = random.Random(seed).sample(ACCOUNTS, 2)

    def move(pipe: redis.client.Pipeline) -> None:
        debit, credit = int(pipe.get(source)), int(pipe.get(target))
        pipe.multi()
        pipe.set(source, debit - 1).set(target, credit + 1).rpush("ledger", f"{source} {target}")

    client.transaction(move, source, target)
    snapshot = client.pipeline()
    for account in ACCOUNTS:
        snapshot.get(account)
    expect(sum(map(int, snapshot.execute())), 1000)


def main() -> None:
    pipe = client.pipeline().set("name", "Ada").incr("visits").rpush("history", "login").hset("user", "age", 36)
    expect(pipe.get("name").execute(), [True, 1, 1, 1, "Ada"])
    check_conflict()

    balances = dict.fromkeys(ACCOUNTS, 100)
    client.mset(balances)
    with ThreadPoolExecutor(4) as threads:
        list(threads.map(transfer, range(200)))
    ledger = client.lrange("ledger", 0, -1)
    expect(len(ledger), 200)
    for source, target in map(str.split, ledger):
        balances[source] -= 1
        balances[target] += 1
    expect(list(map(int, client.mget(ACCOUNTS))), list(balances.values()))
    print(f"passed: redis-py {redis.__version__}")
