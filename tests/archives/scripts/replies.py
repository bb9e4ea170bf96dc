"""Sends the requests of replies.sh. `write` stores each with its reply in calls/, and `repeat` sends them again."""

import json
import sys
import time
from pathlib import Path

import grpc

from keystead import _pb as pb

mode, endpoint = sys.argv[1:]
channel = grpc.insecure_channel(endpoint)


def send(method: str, request: bytes) -> bytes:
    """Returns the reply without `served`, which names the peer's term and time."""
    name = {"Tables.Push": "PushRows"}.get(method, method.split(".")[1])
    reply = getattr(pb, name + "Reply").FromString(
        channel.unary_unary("/keystead.v1." + method.replace(".", "/"))(request, timeout=60)
    )
    if hasattr(reply, "served"):
        reply.ClearField("served")
    return reply.SerializeToString()


def text(value: str) -> dict:
    return {"codec": "VALUE_CODEC_UTF8", "data": value.encode()}


def sale(amount: int) -> dict:
    payload = {"map": "weeks", "time_s": 1_700_000_000, "amount": amount, "bucket_s": 3600, "buckets": 168}
    return {"codec": "VALUE_CODEC_JSON", "data": json.dumps(payload).encode()}


def entry(key: str, **fields: object) -> dict:
    return {"map": "text", "key": key.encode(), **fields}


def counter(key: str, **fields: object) -> dict:
    return {"map": "counters", "key": key.encode(), **fields}


def push(table: str) -> dict:
    return {"table": table, "producer": "till", "rows_json": ['{"item": "mug", "pieces": 3}']}


# A reply of over 256 bytes has a row of its own.
LARGE = "x" * 400
ABSENT = {"absent": True}
CALLS = [
    ("Kv.Put", entry("a", value=text(LARGE))),
    ("Kv.Put", entry("a", value=text("second"), return_previous=True)),
    ("Kv.Put", entry("a", value=text("refused"), condition=ABSENT)),
    ("Kv.Put", entry("b", value=text("gone"))),
    ("Kv.Delete", entry("b", return_previous=True)),
    ("Kv.Delete", entry("b")),
    ("Kv.Touch", entry("a", ttl_ms=0)),
    ("Kv.Increment", counter("a", delta=5)),
    ("Kv.PutMany", {"map": "text", "entries": [{"key": b"{t}1", "value": text("one")}]}),
    ("Kv.Transact", {"map": "text", "changes": [{"key": b"{t}2", "put": text("two")}]}),
    ("Kv.Transact", {"map": "text", "checks": [{"key": b"{t}1", "absent": True}]}),
    ("Kv.Clear", {"map": "cleared"}),
    ("Tasks.Submit", {"name": "rolling-total", "key": b"ann", "payload": sale(250)}),
    ("Transactions.Commit", {"items": [counter("{t}1", increment=1), entry("{t}1", get=True)]}),
    ("Transactions.Commit", {"items": [counter(key, increment=2) for key in "abcd"]}),
    ("Transactions.Commit", {"items": [entry("c", put=text(LARGE)), counter("a", get=True), entry("c", get=True)]}),
    ("Transactions.Commit", {"items": [counter("b", increment=9), entry("a", condition=ABSENT)]}),
    (
        "Transactions.Commit",
        {
            "items": [counter(key) for key in "abcd"],
            "task": {"name": "rolling-total", "key": b"ann", "payload": sale(20)},
        },
    ),
    ("Kv.Put", entry("a", value=text("last"))),
    ("Kv.Put", entry("b", value=text("last"))),
]

folder = Path("calls")
if mode == "write":
    folder.mkdir()
    # The real time, since a peer refuses a stamp from its future.
    now = time.time_ns() // 1_000_000 << 16
    requests = []
    for number, (method, fields) in enumerate(CALLS, 1):
        stamp = {"session": 77, "number": number, "lowest_unanswered": 1, "first_sent": now}
        requests.append((method, getattr(pb, method.split(".")[1] + "Request")(options={"stamp": stamp}, **fields)))
    requests += [("Tables.Push", pb.PushRowsRequest(**push(table))) for table in ("stock", "events")]
    for number, (method, request) in enumerate(requests):
        data = request.SerializeToString()
        reply = send(method, data)
        if method == "Tables.Push":
            # A repeated push reports that it has written nothing.
            reply = send(method, data)
        (folder / f"{number:02}-{method}.request").write_bytes(data)
        (folder / f"{number:02}-{method}.reply").write_bytes(reply)
else:
    for path in sorted(folder.glob("*.request")):
        assert send(path.stem[3:], path.read_bytes()) == path.with_suffix(".reply").read_bytes(), path
