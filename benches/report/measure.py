"""Runs sections one after another, and saves each result at once."""

import datetime
import os
import signal
import sys
import tempfile
import time
import traceback
from dataclasses import dataclass
from pathlib import Path
from typing import NoReturn

from . import conditions, page, results
from .results import Build, Failure, Result
from .run import Run
from .sections import SECTIONS

# A section is stopped after this many times its estimate, plus the time for downloads.
PATIENCE, DOWNLOAD_MINUTES = 4, 20
BUSY_PERCENT = 20


@dataclass(frozen=True)
class Plan:
    binary: Path
    build: Build
    is_quick: bool
    tools: Path
    port: int
    folder: Path


def _say(text: str) -> None:
    print(f"{datetime.datetime.now():%H:%M} {text}", file=sys.stderr, flush=True)


def _time_out(*_: object) -> NoReturn:
    raise Failure("it has taken too long")


def measure_section(plan: Plan, name: str, log: Path) -> Result:
    machine = conditions.machine()
    if machine.filesystem in ("tmpfs", "ramfs") and not plan.is_quick:
        raise Failure("TMPDIR is in RAM, where a sync costs nothing; set it to a folder on a disk")
    os.sync()
    busy = conditions.busy_percent(0.2 if plan.is_quick else 3)
    if busy > BUSY_PERCENT and not plan.is_quick:
        _say(f"warning: other programs use {busy:.0f} % of the cores, and the page will say so")
    result = Result(plan.build, plan.is_quick, machine, str(datetime.date.today()), conditions.sync_ms(), busy)
    began = time.monotonic()
    log.parent.mkdir(parents=True, exist_ok=True)
    log.write_text("")
    with tempfile.TemporaryDirectory(prefix="bench-") as work, log.open("a") as output:
        # PostgreSQL runs as another user.
        os.chmod(work, 0o711)
        signal.signal(signal.SIGALRM, _time_out)
        signal.alarm(60 * (PATIENCE * SECTIONS[name].minutes + DOWNLOAD_MINUTES))
        try:
            SECTIONS[name].measure(Run(plan.binary, plan.tools, plan.port, Path(work), output, result))
            page.check(name, result)
        except Exception as error:
            # The other sections still run.
            traceback.print_exc(file=output)
            result.error = str(error) if isinstance(error, Failure) else f"the script has raised {type(error).__name__}"
        finally:
            signal.alarm(0)
    result.seconds = round(time.monotonic() - began)
    if conditions.sha256(plan.binary) != plan.build.sha256:
        raise Failure(f"the binary has changed during `{name}`")
    return result


def measure(plan: Plan, names: list[str], again: bool) -> bool:
    """Runs the sections that have no result yet or have failed. Returns whether all have succeeded."""
    saved = results.load(plan.folder)
    results.refuse_others(saved, plan.build, plan.is_quick)
    due = [name for name in names if again or name not in saved or saved[name].error]
    if len(due) < len(names):
        _say(f"already measured: {', '.join(name for name in names if name not in due)}")
    for number, name in enumerate(due):
        log = plan.folder / f"{name}.log"
        left = "" if plan.is_quick else f", about {sum(SECTIONS[it].minutes for it in due[number:])} min left in all"
        _say(f"{name} ({number + 1} of {len(due)}{left}); its output is in {log}")
        saved[name] = result = measure_section(plan, name, log)
        results.save(plan.folder, name, result)
        _say(f"{name}: {f'FAILED: {result.error}' if result.error else 'done'} ({result.seconds} s)")
    failed = [name for name in due if saved[name].error]
    if failed:
        _say(f"failed: {', '.join(failed)}; the same command tries them again")
    return not failed
