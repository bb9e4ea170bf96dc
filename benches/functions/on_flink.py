"""Measures Python functions on PyFlink, with parallelism 2 and a checkpoint every 5 s. Needs Java."""

import os
import tempfile
from pathlib import Path

import measure

MODES = ["process", "thread"]
BIND_KEYS = ["rest.bind-address", "jobmanager.bind-host", "taskmanager.bind-host"]


def main() -> None:
    parser = measure.parser(__doc__, list(measure.FILTERS))
    parser.add_argument("python", type=Path, help="the interpreter of a venv that has the package apache-flink")
    parser.add_argument("--modes", nargs="+", choices=MODES, default=MODES, help="values of python.execution-mode")
    parser.add_argument("--set", action="append", default=[], metavar="KEY=VALUE", help="a further setting of Flink")
    options = parser.parse_args()
    python, script = options.python.absolute(), Path(__file__).with_name("flink_job.py")
    # Flink starts its workers with the `python` on the path.
    path = f"{python.parent}{os.pathsep}{os.environ['PATH']}"
    for mode in options.modes:
        for job in options.jobs:
            with tempfile.TemporaryDirectory() as work:
                settings = [
                    f"python.execution-mode={mode}",
                    f"parallelism.default={measure.PARALLELISM}",
                    "execution.checkpointing.interval=5s",
                    f"execution.checkpointing.dir={Path(work).as_uri()}",
                    *(f"{key}=127.0.0.1" for key in BIND_KEYS),
                    # A failure must end the run.
                    "restart-strategy.type=none",
                ]
                command = [str(python), str(script), job, *settings, *options.set]
                with measure.running(command, PATH=path, TMPDIR=work, JVM_ARGS=f"-Djava.io.tmpdir={work}") as output:
                    measure.report(" ".join([f"PyFlink in {mode} mode", *options.set]), job, output, options)


if __name__ == "__main__":
    main()
