"""An mdBook preprocessor that lets the pages of docs/ link to the rest of the repository.

A linked file outside docs/ becomes a page of the book, so the book needs no web host for the sources. The help of the
binary in KEYSTEAD_BINARY is added to the command-line reference.
"""

import json
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
DOCS = ROOT / "docs"
HELP_MARK = "<!-- The help of every command -->"
# Code is matched too, so that what looks like a link inside it is skipped.
CODE_OR_LINK = re.compile(r"^```.*?^```|`[^`]*`|\]\((?P<target>[^)#:\s]+)(?P<anchor>#[^)\s]*)?\)", re.M | re.S)
LANGUAGES = {".rs": "rust", ".go": "go", ".py": "python", ".yaml": "yaml", ".sql": "sql", ".toml": "toml"}


def book_path(file: Path) -> str:
    """Where a file or folder of the repository is in the book."""
    if file.is_relative_to(DOCS):
        return str(file.relative_to(DOCS))
    if file == ROOT / "README.md":
        return "index.md"
    return f"repository/{file.relative_to(ROOT)}".removesuffix(".md") + ".md"


def needs_page(file: Path) -> bool:
    """mdBook copies the images in docs/, but makes no page of the summary."""
    return not file.is_relative_to(DOCS) or file == DOCS / "SUMMARY.md"


def as_markdown(file: Path) -> str:
    title = f"# `{file.relative_to(ROOT)}`\n\n"
    if file.is_dir():
        return title + "".join(f"- [`{entry.name}`]({entry.name})\n" for entry in sorted(file.iterdir()))
    if file.suffix == ".md":
        return file.read_text()
    return f"{title}````{LANGUAGES.get(file.suffix, 'text')}\n{file.read_text()}````\n"


def relink(text: str, file: Path, linked: set[Path]) -> str:
    """Points the links of a file's text at their places in the book, and adds their targets to `linked`."""

    def replace(match: re.Match) -> str:
        if not match["target"]:
            return match[0]
        target = ((file if file.is_dir() else file.parent) / match["target"]).resolve()
        if not target.exists() or not target.is_relative_to(ROOT):
            sys.exit(f"{file.relative_to(ROOT)} links to {match['target']}, which is not in the repository")
        linked.add(target)
        return f"]({os.path.relpath(book_path(target), Path(book_path(file)).parent)}{match['anchor'] or ''})"

    return CODE_OR_LINK.sub(replace, text)


def keystead(*arguments: str) -> str:
    # The help shows the values of the variables that options read, so none is passed on.
    command = [os.environ["KEYSTEAD_BINARY"], *arguments]
    return subprocess.run(command, env={}, check=True, stdout=subprocess.PIPE, text=True).stdout


def help_of_every_command() -> str:
    # This script names each command by its whole path, whatever the layout of the help.
    paths = re.findall(r"&'(keystead[^']*)'= \{", keystead("completions", "elvish"))
    commands = sorted(words for words in (path.split(";") for path in paths) if "help" not in words)
    if len(commands) < 2:
        sys.exit("found no commands in the output of `keystead completions elvish`")
    return "".join(
        f"{'###' if len(words) > 2 else '##'} {' '.join(words)}\n\n```text\n{keystead(*words[1:], '--help')}```\n\n"
        for words in commands
    )


def chapters(items: list) -> Iterator[dict]:
    for item in items:
        if "Chapter" in item:
            yield item["Chapter"]
            yield from chapters(item["Chapter"]["sub_items"])


def main() -> None:
    _context, book = json.load(sys.stdin)
    pages, linked = set(), set()
    for chapter in chapters(book["items"]):
        file = (DOCS / chapter["path"]).resolve()
        pages.add(file)
        chapter["path"] = book_path(file)
        chapter["content"] = relink(chapter["content"], file, linked)
        if HELP_MARK in chapter["content"]:
            chapter["content"] = chapter["content"].replace(HELP_MARK, help_of_every_command())

    added = {}
    while missing := [file for file in linked - pages - added.keys() if needs_page(file)]:
        added.update({file: relink(as_markdown(file), file, linked) for file in missing})
    book["items"].append({"PartTitle": "Linked files"})
    for file, content in sorted(added.items()):
        name = "/".join(file.relative_to(ROOT).parts[-2:])
        chapter = {"name": name, "content": content, "path": book_path(file), "sub_items": [], "parent_names": []}
        book["items"].append({"Chapter": chapter})
    json.dump(book, sys.stdout)


# mdBook first asks, with arguments, whether a renderer is supported. All are.
if len(sys.argv) == 1:
    main()
