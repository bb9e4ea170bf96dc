"""One job in PyFlink's local cluster, started by on_flink.py. Usage: flink_job.py JOB [KEY=VALUE ...]"""

import sys
from collections.abc import Iterator

from measure import FILTERS, KEYS, LAST_ID, SINK
from pyflink.common import Configuration, Row, Types, WatermarkStrategy
from pyflink.datastream import KeyedProcessFunction, RuntimeContext, StreamExecutionEnvironment
from pyflink.datastream.connectors.number_seq import NumberSequenceSource
from pyflink.datastream.state import ValueStateDescriptor
from pyflink.table import DataTypes, StreamTableEnvironment
from pyflink.table.udf import udf


def scaled(n: int) -> int:
    return 3 * n + 1


class Counter(KeyedProcessFunction):  # type: ignore[misc]
    def open(self, runtime_context: RuntimeContext) -> None:
        self.seen = runtime_context.get_state(ValueStateDescriptor("seen", Types.LONG()))

    def process_element(self, value: int, ctx: KeyedProcessFunction.Context) -> Iterator[Row]:
        n = (self.seen.value() or 0) + 1
        self.seen.update(n)
        yield Row(value, n)


def main(job: str, *settings: str) -> None:
    configuration = Configuration()
    for setting in settings:
        configuration.set_string(*setting.split("=", 1))
    streams = StreamExecutionEnvironment.get_execution_environment(configuration)
    tables = StreamTableEnvironment.create(streams)
    ids = streams.from_source(NumberSequenceSource(0, LAST_ID), WatermarkStrategy.no_watermarks(), "ids", Types.LONG())
    if job == "scalar":
        tables.create_temporary_function("scaled", udf(scaled, result_type=DataTypes.BIGINT()))
        tables.create_temporary_view("ids", ids)
        results = tables.sql_query("SELECT f0 AS id, scaled(f0) AS n FROM ids")
    else:
        keyed = ids.key_by(lambda value: value % KEYS, Types.LONG())
        results = keyed.process(Counter(), Types.ROW_NAMED(["id", "n"], [Types.LONG(), Types.LONG()]))
    tables.create_temporary_view("results", results)
    tables.execute_sql(SINK)
    tables.execute_sql(f"INSERT INTO printed SELECT id, n FROM results WHERE {FILTERS[job]}").wait()


if __name__ == "__main__":
    main(*sys.argv[1:])
