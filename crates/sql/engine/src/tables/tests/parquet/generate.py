"""Writes the sample files of this folder with PyArrow."""

import datetime
import pathlib
import uuid

import pyarrow as pa
import pyarrow.parquet as pq

HERE = pathlib.Path(__file__).parent


def write(name: str, columns: dict[str, object], **options: bool) -> pathlib.Path:
    path = HERE / f"{name}.parquet"
    pq.write_table(pa.table(columns), path, store_schema=False, write_statistics=False, **options)
    return path


place = {"Lon": 10.7, "Lat": 59.9}
named = pa.array([[("home", place)]], pa.map_(pa.string(), pa.array([place]).type))
write("nested", {"place": [place], "route": [[place]], "named": named, "pair": [{"_1": 1, "_2": 2}]})

first, last = datetime.datetime.fromisoformat("0001-01-01"), datetime.datetime.fromisoformat("9999-12-31")
write("int96", {"id": [1], "since": [[first]], "until": [last]}, use_deprecated_int96_timestamps=True)

token = pa.array([uuid.UUID("123e4567-e89b-12d3-a456-426614174000").bytes], pa.uuid())
write("added-1", {"id": [1]})
write("added-2", {"id": [2], "token": token})

for count in (0, 5):
    file = write(f"count-{count}", {"id": [1, 2, 3]})
    # The footer's number of rows in Thrift's compact encoding, and the start of its list of one row group.
    field, groups = b"\x16", b"\x19\x1c"
    file.write_bytes(file.read_bytes().replace(field + b"\x06" + groups, field + bytes([2 * count]) + groups, 1))
