"""Writes docs/PERFORMANCE.md, its charts and the README's figures from the results."""

import re
from collections import defaultdict
from pathlib import Path

import jinja2

from . import charts, ratios
from .figures import Figures, count, number, span
from .results import Failure, Machine, Result
from .sections import SECTIONS

PAGE, README, CHARTS = "docs/PERFORMANCE.md", "README.md", "docs/charts"
BEGIN, END = "<!-- benches/run.sh:begin -->\n", "<!-- benches/run.sh:end -->\n"
# The limits of tests/repo.
WORDS = {PAGE: 3_200, README: 1_000}


def problems(results: dict[str, Result]) -> dict[str, str]:
    """Why each section without figures has none."""
    reasons = {name: results[name].error if name in results else "it has not been run" for name in SECTIONS}
    return {name: reason for name, reason in reasons.items() if reason}


def measured(results: dict[str, Result]) -> dict[str, Figures]:
    return {name: Figures(name, results[name]) for name in SECTIONS if name not in problems(results)}


def render(template: str, results: dict[str, Result]) -> str:
    sections = measured(results)
    good = [results[name] for name in sections]
    machines: defaultdict[Machine, list[str]] = defaultdict(list)
    versions: defaultdict[str, set[str]] = defaultdict(set)
    for name in sections:
        machines[results[name].machine].append(name)
        for system, version in results[name].versions.items():
            versions[system].add(version)
    environment = jinja2.Environment(
        loader=jinja2.FileSystemLoader(Path(__file__).with_name("templates")),
        undefined=jinja2.StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
        keep_trailing_newline=True,
    )
    environment.filters |= {"number": number, "count": count, "span": span}
    text = environment.get_template(template).render(
        results=good,
        build=good[0].build,
        is_quick=good[0].is_quick,
        machines=machines,
        versions=[f"{system} {' and '.join(sorted(found))}" for system, found in sorted(versions.items())],
        sections=sections,
        problems=problems(results),
        ratios=ratios,
    )
    return re.sub(r"\n{3,}", "\n\n", text).strip() + "\n"


def check(name: str, result: Result) -> None:
    """Fails if the result lacks a figure that is shown, so that the section is not taken as done."""
    for template in ["performance.md.j2", "readme.md.j2"]:
        render(template, {name: result})


def replace_region(text: str, region: str) -> str:
    if text.count(BEGIN) != 1 or text.count(END) != 1 or text.index(END) < text.index(BEGIN):
        raise Failure(f"{README} needs the line {BEGIN.strip()} once, and then {END.strip()} once")
    return text[: text.index(BEGIN)] + BEGIN + region + text[text.index(END) :]


def texts(results: dict[str, Result], root: Path) -> dict[str, str]:
    readme = replace_region((root / README).read_text(), render("readme.md.j2", results))
    return {PAGE: render("performance.md.j2", results), README: readme}


def write(results: dict[str, Result], root: Path, preview: Path | None, is_partial: bool) -> list[Path]:
    """Writes nothing unless everything can be written. Returns the files."""
    if not measured(results):
        raise Failure("no section has been measured; run `benches/run.sh measure` first")
    target = (preview or root).resolve()
    if target == root.resolve() and any(result.is_quick for result in results.values()):
        raise Failure("results of --quick cannot go into the manual; look at them with --preview DIR")
    if problems(results) and not is_partial:
        reasons = "".join(f"\n  {name}: {reason}" for name, reason in problems(results).items())
        raise Failure(f"these sections have no figures; measure them, or mark them on the page with --partial{reasons}")
    files = {}
    for name, text in texts(results, root).items():
        if (words := len(text.split())) >= WORDS[name]:
            raise Failure(f"{name} would have {words} words, and must have fewer than {WORDS[name]}")
        files[target / name] = text.encode()
    files |= {target / CHARTS / name: data for name, data in charts.draw(measured(results)).items()}
    for name in SECTIONS:
        (target / CHARTS / f"{name}.svg").unlink(missing_ok=True)
    for file, data in files.items():
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(data)
    return list(files)
