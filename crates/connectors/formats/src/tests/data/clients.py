"""Writes and reads samples with confluent-kafka and fastavro. Needs `eval "$(.ci/servers start kafka registry)"`.

golden               rewrites golden.json and the .avro files beside this script
produce SAMPLE TOPIC
consume SAMPLE TOPIC COUNT   prints keys and values
files DIRECTORY      prints the records
"""

import datetime as dt
import json
import os
import sys
import tempfile
import urllib.request
from decimal import Decimal
from pathlib import Path

import fastavro
import grpc_tools.protoc
from confluent_kafka import Consumer, Producer
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import SerializationContext
from google.protobuf.json_format import MessageToDict

HERE = Path(__file__).resolve().parent
URL = os.environ["KEYSTEAD_TEST_REGISTRY"]
REGISTRY = SchemaRegistryClient({"url": URL})
KAFKA = {"bootstrap.servers": os.environ["KEYSTEAD_TEST_KAFKA"]}
SOLD = dt.datetime(1969, 12, 31, 23, 59, 59, 123000, dt.UTC)


def record(name, **fields):
    def default(ty):
        return {"default": None} if isinstance(ty, list) else {}

    return {"type": "record", "name": name, "fields": [{"name": n, "type": t, **default(t)} for n, t in fields.items()]}


def logical(ty, name, **more):
    return {"type": ty, "logicalType": name, **more}


def orders():
    """Two versions of a record, as schemas and values."""
    first = record("shop.Order", id="int", sold=logical("long", "timestamp-millis"), old="string")
    second = record(
        "shop.Order",
        id="long",
        sold=logical("long", "timestamp-micros"),
        note=["null", "string"],
        price=logical("bytes", "decimal", precision=9, scale=2),
        due=logical("int", "date"),
        opens=logical("int", "time-millis"),
        state={"type": "enum", "name": "State", "symbols": ["NEW", "PAID"]},
        steps={"type": "array", "items": "float"},
        counts={"type": "map", "values": "int"},
        place=record("Place", city="string", near="boolean"),
        weight="double",
    )
    full = {
        "id": 2,
        "sold": SOLD,
        "note": "é",
        "price": Decimal("-1.29"),
        "due": dt.date(2024, 2, 29),
        "opens": dt.time(8, 15),
        "state": "PAID",
        "steps": [0.5],
        "counts": {"a": -1, "b": 2},
        "place": {"city": "Oslo", "near": True},
        "weight": 0.1,
    }
    return [(first, {"id": 1, "sold": SOLD, "old": "x"}), (second, full)]


def avro(schema, value, topic, part="value"):
    return AvroSerializer(REGISTRY, json.dumps(schema))(value, SerializationContext(topic, part))


def debezium(topic):
    """Events in the form that Debezium's documentation describes; Debezium did not write them."""

    def time(ty, name):
        return ["null", {"type": ty, "connect.name": f"io.debezium.time.{name}"}]

    row = record(
        "Value",
        id="int",
        due=time("int", "Date"),
        opens=time("long", "MicroTime"),
        ms=time("long", "Timestamp"),
        ns=time("long", "NanoTimestamp"),
        zoned=time("string", "ZonedTimestamp"),
        price=["null", record("io.debezium.data.VariableScaleDecimal", scale="int", value="bytes")],
    )
    envelope = record(
        "db.Envelope",
        before=["null", row],
        after=["null", "Value"],
        source=record("Source", ts_ms="long", table="string"),
        op="string",
    )
    full = {
        "id": 1,
        "due": 1,
        "opens": 10**6,
        "ms": 2000,
        "ns": 3 * 10**9,
        "zoned": "1970-01-01T01:00:04+01:00",
        "price": {"scale": 1, "value": b"\xf1"},
    }
    events = [
        (1, "u", None, full),
        (2, "c", None, {"id": 2}),
        (2, "d", {"id": 2}, None),
        (3, "r", None, {"id": 3}),
        (3, None, None, None),
        (4, "c", None, {"id": 4, "due": 1}),
        (4, "u", {"id": 4}, {"id": 4}),
    ]
    for key, op, before, after in events:
        event = op and {"op": op, "before": before, "after": after, "source": {"ts_ms": 5000, "table": "orders"}}
        yield avro(record("db.Key", id="int"), {"id": key}, topic, "key"), avro(envelope, event, topic)


def order_type():
    with tempfile.TemporaryDirectory() as out:
        includes = [f"-I{HERE}", f"-I{Path(grpc_tools.__file__).parent / '_proto'}"]
        assert grpc_tools.protoc.main(["", *includes, f"--python_out={out}", "order.proto", "common.proto"]) == 0
        sys.path.append(out)
        return __import__("order_pb2").Order


def protobuf(topic):
    order = order_type()
    full = order(
        id=-2,
        note="",
        state="PAID",
        steps=[-1, 0],
        counts={"a": 0},
        place={"city": "Oslo"},
        sold=SOLD,
        weight={"value": 0},
        big=2**64 - 1,
        card=7,
    )
    write = ProtobufSerializer(order, REGISTRY)
    return [(None, write(it, SerializationContext(topic, "value"))) for it in [full, order()]]


SAMPLES = {
    "avro": lambda topic: [(None, avro(*it, topic)) for it in orders()],
    "debezium": debezium,
    "protobuf": protobuf,
}


def golden():
    answers, messages = {}, {}

    def fetch(path):
        answers[path] = json.load(urllib.request.urlopen(URL + path))
        for it in answers[path].get("references") or []:
            fetch(f"/subjects/{it['subject']}/versions/{it['version']}")

    for name, sample in SAMPLES.items():
        messages[name] = [value.hex() for _, value in sample(name) if value][:2]
        for message in messages[name]:
            fetch(f"/schemas/ids/{int(message[2:10], 16)}")
    (HERE / "golden.json").write_text(json.dumps({"answers": answers, "messages": messages}, indent=1) + "\n")
    for number, codec in enumerate(["null", "deflate", "snappy", "zstandard"]):
        schema, value = orders()[codec == "deflate"]
        with open(HERE / f"{codec}.avro", "wb") as file:
            rows = [{**value, "id": number * 3 + at} for at in range(3)]
            fastavro.writer(file, schema, rows, codec=codec, sync_interval=8, sync_marker=bytes(range(16)))


def produce(sample, topic):
    producer = Producer(KAFKA)
    for key, value in SAMPLES[sample](topic):
        producer.produce(topic, value, key, partition=0, headers={"by": "python", "none": None})
    assert producer.flush(60) == 0


def show(value):
    print(json.dumps(value, default=str, ensure_ascii=False, sort_keys=True, separators=",:").replace('"', ""))


def consume(sample, topic, count):
    read = AvroDeserializer(REGISTRY)
    if sample == "protobuf":
        parse = ProtobufDeserializer(order_type())

        def read(data, context):
            return data and MessageToDict(parse(data, context))

    consumer = Consumer({**KAFKA, "group.id": topic, "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    for it in consumer.consume(int(count), 60):
        parts = [
            read(data, SerializationContext(topic, part)) for part, data in [("key", it.key()), ("value", it.value())]
        ]
        show(parts + (it.headers() or []))
    consumer.close()


def files(directory):
    for path in Path(directory).glob("*.avro"):
        for row in fastavro.reader(path.open("rb")):
            show(row)


{it.__name__: it for it in [golden, produce, consume, files]}[sys.argv[1]](*sys.argv[2:])
