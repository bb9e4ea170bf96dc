"""redis-py through a failover. A plain client must count exactly; a cluster client within what it has sent."""

import os
import sys
import time

import redis

mode, port, stop = sys.argv[1:]
name = f"python-{mode}"
client = (redis.RedisCluster if mode == "cluster" else redis.Redis)(host="127.0.0.1", port=int(port))

assert client.hset(f"{name}:hash", mapping={"a": 1}) == 1 and client.hgetall(f"{name}:hash") == {b"a": b"1"}
assert client.register_script("return redis.call('incr', KEYS[1])")(keys=[f"{name}:script"]) == 1
with client.lock(f"{name}:lock", timeout=30):
    assert client.pipeline().incr(f"{name}:pipe").incr(f"{name}:pipe").execute() == [1, 2]
assert f"{name}:hash".encode() in set(client.scan_iter(match=f"{name}:*"))

counts, acknowledged, errors, repeated = [0] * 8, 0, 0, 0
while not os.path.exists(stop):
    at = acknowledged % 8
    try:
        count = client.incr(f"{name}:{at}")
    except redis.RedisError:
        if mode == "plain":
            raise
        errors += 1
        time.sleep(0.05)
        continue
    assert count > counts[at], "an acknowledged write was lost"
    repeated += count - counts[at] - 1
    counts[at] = count
    acknowledged += 1
    time.sleep(0.005)
# One command was in flight on the peer that died, and a cluster client sends it again.
assert acknowledged > 0 and repeated <= (mode == "cluster"), repeated
print(f"redis-py, {mode}: {acknowledged} increments, {errors} errors, {repeated} repeated")
