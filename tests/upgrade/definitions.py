"""SQL definitions that 0.1.1 would misread, which are refused until the last peer is upgraded."""

from functools import partial

from peers import CommandError, Grid, eventually, say

# None of these statements contacts a server.
FILES = "'connector' = 'filesystem', 'path' = 'in/orders'"
KAFKA = "'connector' = 'kafka', 'topic' = 't', 'properties.bootstrap.servers' = 'broker.invalid:9092'"
LOG = "'hostname' = 'db.invalid', 'username' = 'u', 'password' = 'p', 'database-name' = 'd', 'table-name' = 't'"
JDBC = "'connector' = 'jdbc', 'table-name' = 't'"
POSTGRES = f"{JDBC}, 'url' = 'jdbc:postgresql://db.invalid/d'"
OPTIONS = (
    f"{FILES}, 'format' = 'csv', 'csv.header' = 'false'",
    f"{FILES}, 'format' = 'csv', 'auto-compaction' = 'true'",
    f"{FILES}, 'format' = 'avro'",
    f"{KAFKA}, 'format' = 'avro-confluent', 'avro-confluent.url' = 'http://registry.invalid'",
    f"{KAFKA}, 'format' = 'protobuf', 'protobuf.schema' = 'message M {{ optional int32 n = 1; }}'",
    f"'connector' = 'postgres-cdc', {LOG}",
    f"'connector' = 'mysql-cdc', {LOG}",
    f"{JDBC}, 'url' = 'jdbc:mysql://db.invalid/d'",
    f"{POSTGRES}, 'sink.delivery-guarantee' = 'at-least-once'",
    f"{POSTGRES}, 'password' = SECRET login",
    "'connector' = 'http', 'format' = 'json', 'url' = 'http://web.invalid/', 'http.sink.header.X-Key' = 'k'",
    """'connector' = 'iceberg', 'catalog-type' = 'rest', 'uri' = 'http://catalog.invalid', 'catalog-database' = 'd',
    'catalog-table' = 't'""",
)
STATEMENTS = (
    "CREATE SECRET login AS 'a long password'",
    *(
        f"CREATE TABLE newer{number} (n INT {'PRIMARY KEY NOT ENFORCED' if '-cdc' in options else ''}) WITH ({options})"
        for number, options in enumerate(OPTIONS)
    ),
    "ALTER TABLE orders SET ('csv.header' = 'false')",
    "CREATE MATERIALIZED VIEW hinted AS SELECT COUNT(*) AS n FROM orders /*+ OPTIONS('csv.header' = 'false') */",
)
# The refusal of a program that was built without the connector.
NOT_BUILT = "this build does not have"


def check_refused(grid: Grid, upgraded: int, released: int) -> None:
    catalogue = partial(grid.sql, grid.new, "SHOW TABLES; SHOW CREATE TABLE orders", released)
    before = catalogue()
    for statement in STATEMENTS:
        try:
            grid.sql(grid.new, statement, upgraded)
        except CommandError as error:
            reasons = ("still runs 0.1.1", "have not reported a release", NOT_BUILT)
            assert any(reason in str(error) for reason in reasons), f"refused for another reason: {statement}: {error}"
        else:
            raise AssertionError(f"accepted beside released peers: {statement}")
    assert catalogue() == before, "a refusal has changed the catalogue"
    say(f"{len(STATEMENTS)} newer statements are refused")


def check_accepted(grid: Grid, peer: int) -> None:
    def run(statement: str) -> None:
        try:
            grid.sql(grid.new, statement, peer)
        except CommandError as error:
            if NOT_BUILT not in str(error):
                raise

    for statement in STATEMENTS:
        # The last peer may not have reported its version yet.
        eventually(partial(run, statement), CommandError)
    say("the newer statements are accepted")
