"""Runs the soak. run.sh starts this in a new network namespace, and describes the options."""

import argparse
import json
import os
import random
import shutil
import signal
import sys
import tempfile
import time
import traceback
from contextlib import ExitStack, suppress
from dataclasses import asdict
from pathlib import Path

import network
from capture import Capture
from faults import KINDS, Faults
from grid import PATIENCE_SECONDS, Grid
from jobs import Jobs
from journal import AbortError, Journal, describe
from payments import BRIEF, TUTORIAL, Payments
from report import Report
from resources import Sampler
from source import postgres
from transfers import ClientTransfers, SqlTransfers
from workload import Context, Workload

# The time between faults, in which the grid is whole and no request may fail.
_REST_SECONDS = 20
_SHOWN_DIFFERENCES = 5


class Soak:
    def __init__(self, context: Context, report: Report) -> None:
        self._context, self._grid, self._journal, self._report = context, context.grid, context.journal, report
        self._workloads: list[Workload] = []

    def run(self, minutes: float, *, tamper: bool) -> None:
        with ExitStack() as stack:
            stack.callback(self._grid.close)
            network.create_bridge()
            self._journal.note(f"seed {self._context.seed}; starting three peers in {self._grid.folder}")
            self._grid.found()
            source = stack.enter_context(postgres(self._grid))
            stack.callback(self._save_diagnosis)
            self._start_workloads(source)
            faults, sampler, began = Faults(self._context), Sampler(self._grid), time.monotonic()
            sampler.start()
            try:
                self._rest()
                for fault in faults.schedule():
                    fault()
                    self._rest()
                    if time.monotonic() > began + 60 * minutes and all(faults.counts[kind] for kind in KINDS):
                        break
                    self._audit_in_turn()
                self._last_audit(tamper=tamper)
            finally:
                self._journal.dismiss_clients()
                self._report.minutes = round((time.monotonic() - began) / 60, 1)
                self._conclude(faults, sampler)

    def _start_workloads(self, source: str) -> None:
        self._journal.note("creating the applications")
        self._grid.command("deploy", str(Path(__file__).with_name("risk.py")))
        context = self._context
        self._workloads = [
            Payments(context, TUTORIAL),
            Payments(context, BRIEF),
            Capture(context, source),
            SqlTransfers(context),
            ClientTransfers(context),
            Jobs(context),
        ]
        for workload in self._workloads:
            workload.start()

    def _rest(self) -> None:
        """Lets the applications run without faults, and until every client has made progress."""
        began = time.monotonic()
        while True:
            time.sleep(1)
            if exits := list(self._grid.exits()):
                raise AbortError("; ".join(exits))
            stalled = [c.name for workload in self._workloads for c in workload.clients if c.progressed < began]
            if not stalled and time.monotonic() > began + _REST_SECONDS:
                return
            if time.monotonic() > began + PATIENCE_SECONDS:
                raise AbortError(f"no progress for {PATIENCE_SECONDS} s without a fault: {', '.join(stalled)}")

    def _audit(self, workload: Workload) -> None:
        try:
            found = list(workload.audit())
        except Exception as error:
            found = [f"the audit failed with {describe(error)}"]
        for text in found[:_SHOWN_DIFFERENCES]:
            self._journal.fail(f"{workload.name}: {text}")
        if len(found) > _SHOWN_DIFFERENCES:
            self._journal.fail(f"{workload.name}: and {len(found) - _SHOWN_DIFFERENCES} more differences")

    def _audit_in_turn(self) -> None:
        """Pauses one application at a time."""
        times = []
        for workload in self._workloads:
            began = time.monotonic()
            with workload.paused():
                self._audit(workload)
            times.append(f"{workload.name} {time.monotonic() - began:.0f} s")
        self._report.audits += 1
        self._journal.note(f"audited {', '.join(times)}")

    def _last_audit(self, *, tamper: bool) -> None:
        self._journal.note("the last audit")
        for workload in self._workloads:
            workload.pause()
        for workload in self._workloads:
            if tamper:
                workload.tamper()
            self._audit(workload)
        self._report.audits += 1

    def _conclude(self, faults: Faults, sampler: Sampler) -> None:
        report = self._report
        report.resources = sampler.finish()
        report.faults = {kind: faults.counts[kind] for kind in KINDS}
        for workload in self._workloads:
            report.workloads[workload.name] = workload.counts()
            report.longest_stall_seconds[workload.name] = round(max(c.longest_stall for c in workload.clients))
        for trend in report.resources:
            if trend.level is False:
                self._journal.fail(f"{trend.resource} of the {trend.process} has not levelled off: {trend.thirds}")
        for text in self._grid.exits():
            self._journal.fail(text)

    def _save_diagnosis(self) -> None:
        if isinstance(sys.exc_info()[1], KeyboardInterrupt):
            return
        with (self._grid.folder / "diagnosis.txt").open("w") as file, suppress(AbortError):
            for command in ("doctor", "members", "partitions", "pipeline list", "app list"):
                print(f"$ keystead {command}\n{self._grid.command(*command.split(), check=False)}", file=file)


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="tests/soak/run.sh")
    parser.add_argument("binary", type=Path)
    parser.add_argument("--minutes", type=float, default=120)
    parser.add_argument("--seed", type=int, default=random.randrange(1_000_000))
    parser.add_argument("--load", type=float, default=1)
    parser.add_argument("--json", action="store_true")
    parser.add_argument("--port-base", type=int, default=31_000)
    parser.add_argument("--keep", type=Path)
    parser.add_argument("--tamper", action="store_true")
    options = parser.parse_args()
    if not (options.minutes > 0 and options.load > 0):
        parser.error("--minutes and --load must be positive")
    if not 0 <= options.port_base <= 65_530:
        parser.error("--port-base must be from 0 to 65530")
    if options.keep and options.keep.exists() and (options.keep.is_file() or any(options.keep.iterdir())):
        parser.error(f"{options.keep} is not an empty folder")
    return options


def main() -> int:
    options = _options()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    folder = (options.keep or Path(tempfile.mkdtemp(prefix="keystead-soak-"))).resolve()
    for name in ("public", "tmp"):
        (folder / name).mkdir(parents=True)
    # Peers are started again and again, and a build must not replace their program meanwhile.
    binary = Path(shutil.copy(options.binary, folder / "tmp" / "keystead"))
    grid, journal, report = Grid(binary, folder, options.port_base), Journal(folder), Report(options.seed, options.load)
    try:
        Soak(Context(grid, journal, options.seed, options.load), report).run(options.minutes, tamper=options.tamper)
    except (AbortError, KeyboardInterrupt) as error:
        journal.fail(f"the run has ended early: {str(error) or 'it was interrupted'}")
    except Exception:
        journal.fail(f"the run has ended early: {traceback.format_exc()}")
    binary.unlink()
    for text in grid.internal_errors():
        journal.fail(text)

    report.errors, report.failures, report.passed = dict(journal.errors), journal.failures.copy(), not journal.failures
    if options.keep or not report.passed:
        report.folder = str(folder)
        (folder / "report.json").write_text(json.dumps(asdict(report), indent=2))
    else:
        shutil.rmtree(folder)
    print(json.dumps(asdict(report), indent=2) if options.json else report.text(), flush=True)
    return 0 if report.passed else 1


if __name__ == "__main__":
    status = main()
    sys.stderr.flush()
    # After an early end, clients may still be blocked in their libraries.
    os._exit(status)
