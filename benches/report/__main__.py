"""Measures one build of Keystead beside other systems, and writes docs/PERFORMANCE.md and the README's figures."""

import argparse
import os
import signal
import sys
from pathlib import Path
from subprocess import CalledProcessError

from . import conditions, page, results
from .measure import Plan, measure
from .results import ROOT, Failure
from .sections import SECTIONS

FULL, QUICK = ROOT / "benches/results", ROOT / "target/bench-quick"
PORTS = 100
EPILOG = f"""\
sections, with their minutes on two cores ({sum(section.minutes for section in SECTIONS.values())} in all):
{chr(10).join(f"  {name:<13}{section.minutes:>3}" for name, section in SECTIONS.items())}

examples:
  benches/run.sh measure target/release/keystead
  benches/run.sh write
  benches/run.sh measure target/debug/keystead redis tls --quick
  benches/run.sh write --quick --partial --preview /tmp/preview

docs/design/measuring.md lists what must be installed. Data goes to TMPDIR."""


def parser() -> argparse.ArgumentParser:
    plain = argparse.RawDescriptionHelpFormatter
    top = argparse.ArgumentParser("benches/run.sh", description=__doc__, epilog=EPILOG, formatter_class=plain)
    commands = top.add_subparsers(dest="command", required=True)

    def command(name: str, text: str) -> argparse.ArgumentParser:
        new = commands.add_parser(name, help=text, description=text, epilog=EPILOG, formatter_class=plain)
        new.add_argument("--quick", action="store_true", help="tiny sizes, which only check that everything runs")
        default = f"default: {FULL.relative_to(ROOT)}, or {QUICK.relative_to(ROOT)} with --quick"
        new.add_argument("--results", type=Path, metavar="DIR", help=f"the raw results and logs ({default})")
        return new

    new = command("measure", "run the sections that have no result yet or have failed")
    new.add_argument("binary", type=Path, help="a release build of keystead")
    new.add_argument("sections", nargs="*", metavar="section", help="default: all")
    new.add_argument("--again", action="store_true", help="also run the sections that have a result")
    new.add_argument("--commit", help="the commit of the binary's sources (default: HEAD)")
    new.add_argument("--built-with", metavar="COMMAND", help="default: cargo build --release")
    tools = "the folder of keystead-nexmark and bench-elastic (default: the binary's)"
    new.add_argument("--tools", type=Path, metavar="DIR", help=tools)
    new.add_argument("--port", type=int, default=17000, help=f"the first of {PORTS} loopback ports (default: 17000)")

    new = command("write", "write the page, its charts and the README's figures from the results")
    new.add_argument("--partial", action="store_true", help="mark missing and failed sections instead of refusing")
    new.add_argument("--preview", type=Path, metavar="DIR", help="write there instead of into the repository")
    return top


def run_measure(options: argparse.Namespace, folder: Path) -> bool:
    binary = options.binary.resolve()
    if not binary.is_file() or not os.access(binary, os.X_OK):
        raise Failure(f"{options.binary} is not a program")
    if unknown := [name for name in options.sections if name not in SECTIONS]:
        raise Failure(f"there is no section {unknown[0]}; the sections are {', '.join(SECTIONS)}")
    conditions.refuse_used_ports(options.port, PORTS)
    # A resumed run keeps the description of its binary, although the checkout may have moved on.
    digest = conditions.sha256(binary)
    known = [result.build for result in results.load(folder).values() if result.build.sha256 == digest]
    build = known[0] if known else conditions.build(binary, options.commit, options.built_with, options.quick)
    plan = Plan(binary, build, options.quick, (options.tools or binary.parent).resolve(), options.port, folder)
    return measure(plan, list(dict.fromkeys(options.sections or SECTIONS)), options.again)


def main() -> int:
    options = parser().parse_args()
    folder = (options.results or (QUICK if options.quick else FULL)).resolve()
    # Also in a background job, where SIGINT is ignored, so that the servers are stopped.
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.default_int_handler)
    # A closed terminal does not reach the servers by itself. Under nohup the run goes on.
    if signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:
        signal.signal(signal.SIGHUP, signal.default_int_handler)
    try:
        if options.command == "measure":
            return 0 if run_measure(options, folder) else 1
        for file in page.write(results.load(folder), ROOT, options.preview, options.partial):
            print(file)
    except (Failure, OSError, CalledProcessError) as error:
        print(f"error: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        print("Interrupted; the same command resumes.", file=sys.stderr)
        return 130
    return 0


if __name__ == "__main__":
    sys.exit(main())
