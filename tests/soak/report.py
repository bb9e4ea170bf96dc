"""The result of a run."""

from dataclasses import dataclass, field

from resources import SHORTEST_JUDGED_MINUTES, Trend

_SHOWN_FAILURES = 20


@dataclass
class Report:
    seed: int
    load: float
    passed: bool = False
    minutes: float = 0
    audits: int = 0
    faults: dict[str, int] = field(default_factory=dict)
    workloads: dict[str, dict[str, int]] = field(default_factory=dict)
    longest_stall_seconds: dict[str, int] = field(default_factory=dict)
    errors: dict[str, int] = field(default_factory=dict)
    resources: list[Trend] = field(default_factory=list)
    failures: list[str] = field(default_factory=list)
    folder: str | None = None

    def text(self) -> str:
        lines = [f"seed {self.seed}, load {self.load:g}, {self.minutes} minutes, {self.audits} audits"]
        lines.append(f"faults: {_pairs(self.faults)}")
        lines += [f"{name}: {_pairs(counts)}" for name, counts in self.workloads.items()]
        lines += [f"errors: {_pairs(self.errors)}", f"longest stalls (s): {_pairs(self.longest_stall_seconds)}", ""]
        lines.append(f"{'90th percentile by third':30}{'first':>9}{'middle':>9}{'last':>9}{'limit':>9}")
        for trend in self.resources:
            figures = "".join(f"{figure:9.1f}" for figure in (*trend.thirds, trend.limit))
            verdict = {True: "level", False: "GROWS", None: "not judged"}[trend.level]
            lines.append(f"{trend.process:16}{trend.resource:14}{figures}  {verdict}")
        lines.append("")
        if any(trend.level is None for trend in self.resources):
            lines.append(f"The run was too short to judge levelling, which takes {SHORTEST_JUDGED_MINUTES} minutes.")
        lines += [f"FAILED: {failure}" for failure in self.failures[:_SHOWN_FAILURES]]
        if self.folder:
            lines.append(f"Logs, ledgers and samples are in {self.folder}")
        lines.append("passed" if self.passed else f"failed checks: {len(self.failures)}")
        return "\n".join(lines)


def _pairs(counts: dict[str, int]) -> str:
    return ", ".join(f"{name} {count:,}" for name, count in counts.items()) or "none"
