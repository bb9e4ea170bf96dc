"""A section's figures as the page and the charts read them."""

import math
import statistics

from .results import Failure, Result


def number(value: float) -> str:
    """Three significant digits, and two below 10."""
    if value == 0:
        return "0"
    rounded = float(f"{value:.{3 if abs(value) >= 10 else 2}g}")
    digits = 3 if abs(rounded) >= 10 else 2
    return f"{rounded:,.{max(0, digits - 1 - math.floor(math.log10(abs(rounded))))}f}"


def count(value: float) -> str:
    return f"{value:,.0f}"


def span(values: list[float]) -> str:
    low, high = number(min(values)), number(max(values))
    return low if low == high else f"{low} to {high}"


class Figures:
    def __init__(self, name: str, result: Result) -> None:
        self._name, self._result = name, result

    def samples(self, name: str) -> list[float]:
        try:
            return self._result.figures[name]
        except KeyError:
            raise Failure(f"`{self._name}` has no figure '{name}'") from None

    def median(self, name: str) -> float:
        return statistics.median(self.samples(name))

    def __call__(self, name: str) -> str:
        return number(self.median(name))

    def count(self, name: str) -> str:
        return count(self.median(name))

    def ranged(self, name: str, divisor: float = 1) -> str:
        """The median, with the range if the samples differ."""
        median, whole = number(self.median(name) / divisor), span([it / divisor for it in self.samples(name)])
        return median if whole == median else f"{median} ({whole})"

    def ratio(self, name: str, other: str) -> float:
        if not self.median(other):
            raise Failure(f"the figure '{other}' of `{self._name}` is 0")
        return self.median(name) / self.median(other)

    def system(self, name: str) -> str:
        """The name with its major and minor version."""
        return f"{name} {'.'.join(self._result.versions[name].split('.')[:2])}"

    def cold(self) -> list[str]:
        """The loads whose rate on a JVM was still rising after the longest warm-up."""
        marks = {name: values for name, values in self._result.figures.items() if name.endswith(", is warm")}
        return [name.removesuffix(", is warm") for name, values in marks.items() if not all(values)]

    @property
    def cores(self) -> int:
        return self._result.machine.cores
