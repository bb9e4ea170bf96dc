"""lake.py TABLE CODE: runs code in which `table` is PyIceberg's, and `duck` and `scan` print what a reader finds."""

import importlib.resources
import os
import sys
from urllib.parse import parse_qsl, urlsplit

import duckdb

uri, (name, code) = os.environ["KEYSTEAD_TEST_ICEBERG"], sys.argv[1:]
s3 = dict(parse_qsl(urlsplit(os.environ.get("KEYSTEAD_TEST_S3", "")).query))
os.environ["AWS_EC2_METADATA_DISABLED"] = "true"


def show(rows):
    print(" ".join(",".join(map(str, row)) for row in rows))


def duck(columns="*", where="true"):
    db = duckdb.connect(config={"autoinstall_known_extensions": False})
    for extension in ["avro", "httpfs", "iceberg"]:
        db.load_extension(
            str(next(importlib.resources.files(f"duckdb_extension_{extension}").rglob("*.duckdb_extension")))
        )
    if s3:
        db.sql(f"""CREATE SECRET (TYPE s3, KEY_ID '{s3["access_key_id"]}', SECRET '{s3["secret_access_key"]}',
            ENDPOINT '{urlsplit(s3["endpoint"]).netloc}', URL_STYLE 'path', USE_SSL false)""")
    db.sql(f"""SET TimeZone = 'UTC';
        ATTACH '' AS lake (TYPE iceberg, ENDPOINT '{uri}', AUTHORIZATION_TYPE 'none', ACCESS_DELEGATION_MODE 'none')""")
    rows = db.sql(f"SELECT {columns} FROM lake.{name} WHERE {where} ORDER BY ALL")
    show(rows.select("COLUMNS(*)::VARCHAR").fetchall())


def scan(*columns, where="true"):
    show(sorted(tuple(row.values()) for row in table.scan(where, columns).to_arrow().to_pylist()))


# It takes a second to import.
if "table" in code or "scan" in code:
    from pyiceberg import transforms, types  # noqa: F401
    from pyiceberg.catalog.rest import RestCatalog

    table = RestCatalog("lake", uri=uri).load_table(name)
exec(code)
