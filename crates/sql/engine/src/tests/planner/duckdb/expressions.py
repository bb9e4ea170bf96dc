"""Random expressions as text, with parentheses only where the precedence of Flink's operators needs them."""

import re
from collections.abc import Callable
from enum import IntEnum
from random import Random
from typing import NamedTuple

# How tightly an operator binds.
OR, AND, NOT, IS, COMPARISON, IN, SUM, PRODUCT, SIGN, ATOM = range(10)
INT, STRING, BOOLEAN, DECIMAL = "INT", "STRING", "BOOLEAN", "DECIMAL(4, 1)"
COMPARISONS = ["=", "=", "<>", "<", "<=", ">", ">="]
LITERALS = {
    INT: ["0", "1", "1", "2", "2", "3", "-1"],
    STRING: ["'a'", "'b'", "'ab'", "''"],
    BOOLEAN: ["TRUE", "FALSE"],
    DECIMAL: ["0.5", "1.0", "1.5", "1.25"],
}


class Reader(IntEnum):
    KEYSTEAD = 0
    DUCKDB = 1
    DUCKDB_AS_STREAM = 2


def versions(keystead: str, duckdb: str, duckdb_as_stream: str | None = None) -> str:
    """Text that differs by reader."""
    return f"{{{keystead}#{duckdb}#{duckdb if duckdb_as_stream is None else duckdb_as_stream}}}"


def render(text: str, reader: Reader) -> str:
    while "{" in text:
        text = re.sub(r"\{([^{}]*)\}", lambda match: match[1].split("#")[reader], text)
    return text


class Term(NamedTuple):
    """A column, or anything else that can be an operand without parentheses."""

    text: str
    kind: str


Scope = list[Term]
Phrase = tuple[str, int]


class Expressions:
    def __init__(self, random: Random) -> None:
        self.random = random
        self.pick = random.choice

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def maybe(self, text: str, probability: float = 0.5) -> str:
        return text if self.chance(probability) else ""

    def kind(self) -> str:
        return self.pick([INT] * 6 + [STRING, BOOLEAN, BOOLEAN, DECIMAL])

    def subquery(self, kind: str, scope: Scope) -> Phrase | None:
        return None

    def literal(self, kind: str) -> str:
        return f"CAST(NULL AS {kind})" if self.chance(0.1) else self.pick(LITERALS[kind])

    def column(self, kind: str, scope: Scope) -> str:
        return self.pick([term.text for term in scope if term.kind == kind] or [self.literal(kind)])

    def value(self, kind: str, scope: Scope, depth: int, binds: int = OR) -> str:
        """An operand that binds at least as tightly as `binds`."""
        if depth <= 0:
            return self.column(kind, scope) if self.chance(0.75) else self.literal(kind)
        text, own = self.subquery(kind, scope) or self.operation(kind, scope, depth)
        if own < binds:
            return f"({text})"
        # DuckDB does not chain these, and ranks IS DISTINCT FROM below the other comparisons.
        return versions("", "(") + text + versions("", ")") if IS <= binds <= own <= COMPARISON else text

    def operation(self, kind: str, scope: Scope, depth: int) -> Phrase:
        def operand(binds: int = OR, of: str = kind) -> str:
            return self.value(of, scope, self.random.randrange(depth), binds)

        def condition() -> str:
            return self.value(BOOLEAN, scope, depth - 1)

        choices: list[Callable[[], Phrase]]
        if self.chance(0.1 if kind == BOOLEAN else 0.35):
            choices = [
                lambda: (f"CASE WHEN {condition()} THEN {operand()}{self.maybe(' ELSE ' + operand())} END", ATOM),
                lambda: (f"CASE {operand(of=INT)} WHEN {operand(of=INT)} THEN {operand()} ELSE {operand()} END", ATOM),
                lambda: (f"COALESCE({operand()}, {operand()})", ATOM),
                lambda: (f"NULLIF({operand()}, {operand()})", ATOM),
            ]
        elif kind == BOOLEAN:
            return self.logic(scope, depth) if depth > 1 and self.chance(0.6) else self.predicate(scope, depth)
        elif kind == STRING:
            return f"{operand(PRODUCT)} || {operand(SIGN)}", PRODUCT
        else:
            choices = [
                lambda: (f"{operand(SUM)} + {operand(PRODUCT, INT)}", SUM),
                lambda: (f"{operand(SUM)} - {operand(PRODUCT)}", SUM),
                lambda: (f"{operand(PRODUCT)} * {operand(SIGN, INT)}", PRODUCT),
                lambda: (f"- {operand(SIGN)}", SIGN),
            ]
            if kind == INT:
                choices.append(lambda: (f"{operand(PRODUCT)} {self.pick('/%')} {self.pick('23')}", PRODUCT))
        return self.pick(choices)()

    def logic(self, scope: Scope, depth: int) -> Phrase:
        if self.chance(0.2):
            return f"NOT {self.value(BOOLEAN, scope, depth - 1, NOT)}", NOT
        word, binds = self.pick([("AND", AND), ("OR", OR)])
        if self.chance(0.2):
            # Optimizers merge the conditions on one column.
            column = self.column(INT, scope)
            return f"{self.restriction(column)} {word} {self.restriction(column)}", binds
        return f" {word} ".join(self.value(BOOLEAN, scope, depth - 1, binds) for _ in range(2)), binds

    def restriction(self, column: str) -> str:
        values = [self.literal(INT) for _ in range(self.pick([2, 4]))]
        return self.pick(
            [
                f"{column} IN ({', '.join(values)})",
                f"{column} NOT IN ({', '.join(values)})",
                f"({column} = {values[0]} OR {column} = {values[1]})",
                f"{column} {self.pick(COMPARISONS)} {values[0]}",
                f"{values[0]} {self.pick(COMPARISONS)} {column}",
            ]
        )

    def predicate(self, scope: Scope, depth: int) -> Phrase:
        kind, negation = self.kind(), self.maybe("NOT ")

        def operand(binds: int, of: str = kind) -> str:
            return self.value(of, scope, self.random.randrange(depth), binds)

        def other(binds: int) -> str:
            return "NULL" if self.chance(0.06) else operand(binds, self.comparable(kind))

        def items() -> str:
            return ", ".join(self.pick([other(OR), self.literal(kind)]) for _ in range(self.random.randint(2, 5)))

        choices: list[Callable[[], Phrase]] = [
            *[lambda: (f"{operand(COMPARISON)} {self.pick(COMPARISONS)} {other(IN)}", COMPARISON)] * 4,
            lambda: (f"{operand(COMPARISON)} IS {negation}DISTINCT FROM {other(IN)}", COMPARISON),
            lambda: (f"{operand(IS)} IS {negation}NULL", IS),
            lambda: (f"{operand(IS, BOOLEAN)} IS {negation}{self.pick(['TRUE', 'FALSE', 'UNKNOWN'])}", IS),
            lambda: (f"{operand(SUM)} {negation}BETWEEN {other(SUM)} AND {other(SUM)}", IN),
            lambda: (f"{operand(SUM)} {negation}IN ({items()})", IN),
            lambda: (f"{operand(SUM, STRING)} {negation}LIKE '{self.pick(['a%', '%b', '_', '%'])}'", IN),
            lambda: self.row_comparison(scope),
        ]
        return self.pick(choices)()

    def comparable(self, kind: str) -> str:
        return self.pick([INT, DECIMAL]) if kind == DECIMAL or (kind == INT and self.chance(0.1)) else kind

    def row_comparison(self, scope: Scope) -> Phrase:
        """DuckDB takes NULL in a row for a value, so it gets the standard's definitions."""
        kinds = [self.kind() for _ in range(self.pick([2, 2, 3]))]
        left, right, third = ([self.value(kind, scope, 0) for kind in kinds] for _ in range(3))
        operator = self.pick([*COMPARISONS, "IN", "NOT IN"])

        def row(fields: list[str]) -> str:
            return f"{self.maybe('ROW', 0.2)}({', '.join(fields)})"

        def equals(fields: list[str]) -> str:
            return " AND ".join(f"{a} = {b}" for a, b in zip(left, fields, strict=True))

        if operator.endswith("IN"):
            standard = f"({operator.removesuffix('IN')}({equals(right)} OR {equals(third)}))"
            return versions(f"{row(left)} {operator} ({row(right)}, {row(third)})", standard), IN
        if operator in ("=", "<>"):
            standard = f"(({equals(right)}) {operator} TRUE)"
        else:
            branches = (
                f"WHEN ({a} = {b}) IS NOT TRUE THEN {a} {operator} {b}" for a, b in zip(left, right, strict=True)
            )
            standard = f"CASE {' '.join(branches)} ELSE 0 {operator} 0 END"
        return versions(f"{row(left)} {operator} {row(right)}", standard), COMPARISON
