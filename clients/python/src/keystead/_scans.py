"""A blocking scan is a generator."""

from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import closing
from typing import TypeVar

T = TypeVar("T")
U = TypeVar("U")

Scan = Iterator


def flatten(pages: Generator[Iterable[U], None, None], decode: Callable[[U], T]) -> Iterator[T]:
    with closing(pages):
        for page in pages:
            for item in page:
                yield decode(item)
