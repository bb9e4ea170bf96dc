"""Finds the tasks of a file or wheel."""

from __future__ import annotations

import importlib.util
import pkgutil
import shutil
import sys
import zipfile
import zlib
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from keystead.errors import InvalidRequestError
from keystead.tasks import Task, _collecting

Tasks = dict[str, Task[..., Any]]

MAX_UNPACKED_BYTES = 512 << 20
MAX_UNPACKED_FILES = 20_000


class LoadError(InvalidRequestError):
    """A mistake that no stack trace would explain."""

    @classmethod
    def of(cls, cause: str, remedy: str) -> LoadError:
        return cls("KS1001", cause, remedy)


def by_name(tasks: Iterable[Task[..., Any]]) -> Tasks:
    """Checks the tasks of an app."""
    named: Tasks = {}
    for task in tasks:
        if not isinstance(task, Task):
            raise LoadError.of(f"{task!r} is not a task", "decorate it with @keystead.task")
        if named.setdefault(task.name, task) is not task:
            raise LoadError.of(f"two tasks are named {task.name!r}", "rename one, or use @keystead.task(name=...)")
        _ = task.payload_type  # An unusable hint fails now, and not at the first call.
    if not named:
        remedy = "decorate a function with @keystead.task; in a wheel, list its module as an entry point of `keystead`"
        raise LoadError.of("the app has no tasks", remedy)
    return named


def load(file: Path, unpack_into: Path) -> Tasks:
    """Imports a file, and passes on what that raises."""
    if file.suffix not in (".py", ".whl") or not file.is_file():
        raise LoadError.of(f"{file} is not a Python file or a wheel", "name an existing .py or .whl file")
    with _collecting() as tasks:
        if file.suffix == ".py":
            _import_file(file)
        else:
            _unpack(file, unpack_into)
            _import_wheel(unpack_into)
    return by_name(tasks)


def _import_file(file: Path) -> None:
    # Last, and if need be under another name, so that a file such as `email.py` hides no module.
    sys.path.append(str(file.parent))
    name = file.stem
    found = importlib.util.find_spec(name) if name.isidentifier() and name not in sys.modules else None
    if found is None or found.origin is None or Path(found.origin).resolve() != file.resolve():
        name = "keystead_app"
    spec = importlib.util.spec_from_file_location(name, file)
    assert spec is not None and spec.loader is not None
    sys.modules[name] = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(sys.modules[name])


def _import_wheel(directory: Path) -> None:
    from importlib.metadata import distributions  # Slow to import, and a plain file does not need it.

    path = [str(directory)]
    sys.path[:0] = path
    packages = [module.name for module in pkgutil.iter_modules(path)]
    for name in packages:
        if name in sys.modules:
            raise LoadError.of(f"the wheel has a package {name!r}, which the worker uses itself", "rename yours")
    listed = [it.module for found in distributions(path=path) for it in found.entry_points.select(group="keystead")]
    for name in listed or packages:
        importlib.import_module(name)


def _unpack(file: Path, directory: Path) -> None:
    """Writes only regular files, and only inside `directory`."""
    try:
        with zipfile.ZipFile(file) as wheel:
            members = [member for member in wheel.infolist() if not member.is_dir()]
            # zipfile never reads beyond a member's declared size.
            if len(members) > MAX_UNPACKED_FILES or sum(member.file_size for member in members) > MAX_UNPACKED_BYTES:
                cause = f"{file.name} holds more than {MAX_UNPACKED_FILES} files or {MAX_UNPACKED_BYTES >> 20} MiB"
                raise LoadError.of(cause, "install large dependencies and data beside the package keystead")
            for member in members:
                target = directory / _installed_path(member.filename)
                target.parent.mkdir(parents=True, exist_ok=True)
                with wheel.open(member) as source, target.open("wb") as sink:
                    shutil.copyfileobj(source, sink)
    except (zipfile.BadZipFile, zlib.error, OSError) as error:
        raise LoadError.of(f"cannot unpack {file.name}: {error}", "check the wheel and the disk") from None


def _installed_path(name: str) -> Path:
    path = Path(name)
    if path.anchor or ".." in path.parts:
        raise LoadError.of(f"the wheel has a file outside its directory: {name!r}", "build the wheel again")
    is_library = len(path.parts) > 2 and path.parts[0].endswith(".data") and path.parts[1] in ("purelib", "platlib")
    return Path(*path.parts[2:]) if is_library else path
