"""The record of what clients were told, from which the expected data is computed. It uses no code of Keystead."""

import json
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any, Literal

# Each operation leaves a receipt in the grid, which expires after this time so that the data stays bounded.
RETENTION_SECONDS = 600

Outcome = Literal["acknowledged", "refused", "unknown"]
Row = tuple[Any, ...]


@dataclass
class Operation:
    """`audited` means that its receipt was looked for in time, and `found` that it was there."""

    id: int
    row: Row
    sent: float
    outcome: Outcome = "unknown"
    audited: bool = False
    found: bool = False

    @property
    def is_applied(self) -> bool:
        return self.outcome == "acknowledged" or (self.outcome == "unknown" and self.found)


class Ledger:
    """The operations of one application, by id."""

    def __init__(self, file: Path, retention: float = RETENTION_SECONDS) -> None:
        self._retention = retention
        self._operations: list[Operation] = []
        self._lock = threading.Lock()
        self._file = file.open("w", buffering=1)

    def operations(self) -> list[Operation]:
        with self._lock:
            return self._operations.copy()

    def applied(self) -> list[Operation]:
        return [operation for operation in self.operations() if operation.is_applied]

    @contextmanager
    def attempt(self, row: Row, is_refusal: Callable[[Exception], bool]) -> Iterator[int]:
        """Yields a new operation's id, and records the outcome of the block that sends it."""
        with self._lock:
            operation = Operation(len(self._operations), row, time.time())
            self._operations.append(operation)
        try:
            yield operation.id
            operation.outcome = "acknowledged"
        except Exception as error:
            if is_refusal(error):
                operation.outcome = "refused"
            raise
        finally:
            with self._lock:
                print(json.dumps(asdict(operation), default=str), file=self._file)

    def reconcile(self, read_receipts: Callable[[], Iterable[tuple[int, Row]]]) -> Iterator[str]:
        """Resolves unknown outcomes by the receipts, and yields each disagreement. No operation may be in flight."""
        began = time.time()
        receipts = list(read_receipts())
        ended = time.time()
        operations, rows = self.operations(), dict(receipts)
        for number, count in Counter(number for number, _ in receipts).items():
            if count > 1:
                yield f"operation {number} is stored {count} times"
            if not 0 <= number < len(operations):
                yield f"operation {number} is stored, but was never sent"
        for operation in operations:
            cannot_have_expired = ended < operation.sent + self._retention - 1
            if operation.id in rows:
                if operation.outcome == "refused":
                    yield f"a refused operation is stored: {operation}"
                if rows[operation.id] != operation.row:
                    yield f"{rows[operation.id]} is stored for {operation}"
                if began > operation.sent + 2 * self._retention:
                    yield f"the receipt has not expired: {operation}"
                operation.found = True
            elif cannot_have_expired and operation.is_applied:
                yield f"an operation is lost: {operation}"
            elif not cannot_have_expired and not operation.audited and operation.outcome == "unknown":
                yield f"no audit came before the receipt would have expired: {operation}"
            operation.audited = True

    def counts(self) -> dict[str, int]:
        operations = self.operations()
        outcomes = Counter(operation.outcome for operation in operations)
        return {
            "acknowledged": outcomes["acknowledged"],
            "refused": outcomes["refused"],
            "unknown": outcomes["unknown"],
            "unknown_applied": sum(each.outcome == "unknown" and each.found for each in operations),
        }


def differences(what: str, expected: Mapping[Any, Any], actual: Mapping[Any, Any]) -> Iterator[str]:
    for key in sorted(expected.keys() | actual.keys()):
        if expected.get(key) != actual.get(key):
            yield f"{what} has {actual.get(key)} for {key}, but should have {expected.get(key)}"
