"""The raw results: one JSON file for each section, all of one build and one scale."""

from pathlib import Path

import msgspec

ROOT = Path(__file__).resolve().parents[2]


class Failure(Exception):
    """Its message is for the user. That of a section is saved, so it names no path outside the repository."""


class Build(msgspec.Struct, frozen=True):
    version: str
    sha256: str
    commit: str
    command: str


class Machine(msgspec.Struct, frozen=True):
    cpu: str
    cores: int
    memory_gib: int
    is_virtual: bool
    filesystem: str


class Result(msgspec.Struct):
    build: Build
    is_quick: bool
    machine: Machine
    date: str
    # These two are measured just before the section.
    sync_ms: float
    busy_percent: float
    seconds: float = 0
    versions: dict[str, str] = {}
    # Every sample of each figure.
    figures: dict[str, list[float]] = {}
    error: str | None = None


def load(folder: Path) -> dict[str, Result]:
    results = {}
    for file in sorted(folder.glob("*.json")):
        try:
            results[file.stem] = msgspec.json.decode(file.read_bytes(), type=Result)
        except msgspec.DecodeError as error:
            raise Failure(f"{file} is not a section's result: {error}") from error
    if results:
        first = next(iter(results.values()))
        refuse_others(results, first.build, first.is_quick)
    return results


def refuse_others(results: dict[str, Result], build: Build, is_quick: bool) -> None:
    remedy = "remove the results, or name another folder with --results"
    for name, result in results.items():
        if result.build != build:
            theirs, ours = (f"{it.sha256[:12]} of commit {it.commit}" for it in (result.build, build))
            raise Failure(f"`{name}` was measured with the binary {theirs}, and not with {ours}; {remedy}")
        if result.is_quick != is_quick:
            raise Failure(f"`{name}` was measured {'with' if result.is_quick else 'without'} --quick; {remedy}")


def save(folder: Path, name: str, result: Result) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    partial = folder / f"{name}.partial"
    partial.write_bytes(msgspec.json.format(msgspec.json.encode(result), indent=1) + b"\n")
    partial.replace(folder / f"{name}.json")
