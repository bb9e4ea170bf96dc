"""Random queries as text. Few names and values are in use, so that they often collide."""

from collections.abc import Iterator
from contextlib import contextmanager
from random import Random

from expressions import (
    AND,
    ATOM,
    BOOLEAN,
    COMPARISON,
    COMPARISONS,
    DECIMAL,
    IN,
    INT,
    NOT,
    STRING,
    SUM,
    Expressions,
    Phrase,
    Scope,
    Term,
    versions,
)

TABLES = {
    "t": {"id": INT, "a": INT, "b": INT, "s": STRING, "f": BOOLEAN},
    "u": {"id": INT, "a": INT, "b": "BIGINT", "s": STRING, "d": DECIMAL},
    "v": {"id": INT, "a": INT, "c": INT, "f": BOOLEAN},
}
NAMES = ["a", "b", "c", "id"]
ALIASES = ["x", "y", "z", "t", "u"]

# A query or the content of FROM, and its columns.
Relation = tuple[str, Scope]


def qualified(alias: str, columns: Scope) -> Scope:
    return [Term(f"{alias}.{name}", kind) for name, kind in columns]


def names(terms: Scope) -> str:
    return ", ".join(term.text for term in terms)


class Queries(Expressions):
    def __init__(self, random: Random) -> None:
        super().__init__(random)
        # The joins, set operations and nested queries that may still be added.
        self.budget = self.pick([0, 1, 1, 1, 2, 2, 3])
        self.has_subquery = False
        self.tables = {
            table: [Term(name, kind.removeprefix("BIG")) for name, kind in columns.items()]
            for table, columns in TABLES.items()
        }

    def spend(self, probability: float) -> bool:
        spends = self.budget > 0 and self.chance(probability)
        self.budget -= spends
        return spends

    @contextmanager
    def without_subqueries(self) -> Iterator[None]:
        budget, self.budget = self.budget, 0
        yield
        self.budget = budget

    def kinds(self) -> list[str]:
        return [self.kind() for _ in range(self.pick([1, 2, 2, 3]))]

    def statement(self) -> tuple[str, bool]:
        """A query, and whether the order of its rows is defined."""
        prefix = ""
        if self.spend(0.07):
            text, self.tables["w"] = self.query(self.kinds())
            prefix = f"WITH w AS ({text}) "
        text, columns = self.unordered(self.kinds())
        order = self.maybe(self.limit(columns), 0.1)
        return prefix + text + order, bool(order)

    def query(self, kinds: list[str]) -> Relation:
        text, columns = self.unordered(kinds)
        return text + self.maybe(self.limit(columns), 0.12), columns

    def order(self, keys: list[str]) -> str:
        self.random.shuffle(keys)
        nulls = ["", "", " NULLS FIRST", " NULLS LAST"]
        return "ORDER BY " + ", ".join(key + self.maybe(" DESC") + self.pick(nulls) for key in keys)

    def limit(self, columns: Scope) -> str:
        """Orders by all columns, so that ties do not matter."""
        order = self.order([self.pick([str(at + 1), column.text]) for at, column in enumerate(columns)])
        return f" {order} LIMIT {self.pick('0123355')}{self.maybe(' OFFSET 1', 0.3)}"

    def unordered(self, kinds: list[str]) -> Relation:
        operators = []
        while self.spend(0.3 if operators else 0.12):
            operators.append(self.pick(["UNION", "UNION ALL", "INTERSECT", "EXCEPT", "INTERSECT ALL", "EXCEPT ALL"]))
        text, columns = self.select(kinds, [])
        return text + "".join(f" {operator} {self.select(kinds, [])[0]}" for operator in operators), columns

    def select(self, kinds: list[str], outer: Scope, is_total: bool = False, keeps_empty: bool = False) -> Relation:
        """With `is_total` it is an aggregate without GROUP BY. `keeps_empty` is for EXISTS."""
        source, scope = self.source()
        aliases = {source, *(term.text.split(".")[0] for term in scope)}
        outer = [term for term in outer if "." in term.text and term.text.split(".")[0] not in aliases]
        is_grouped = is_total or self.chance(0.25)
        conditions = [self.tie(scope, outer, is_grouped) for _ in range(self.pick([1, 1, 2]) if outer else 0)]
        if self.chance(0.7 if self.budget else 0.35):
            conditions.append(self.value(BOOLEAN, scope, self.pick([1, 1, 2, 2, 3]), AND if outer else 0))
        clauses = f" FROM {source}" + (" WHERE " + " AND ".join(conditions) if conditions else "")
        items = []
        if is_grouped:
            grouping, scope = self.grouping(scope, kinds, is_total, bool(outer) or keeps_empty)
            clauses += grouping
            # Without an aggregate or a key, the query would not be grouped.
            first = scope[0].text
            items.append(self.pick([first, first, f"COALESCE({first}, {self.value(kinds[0], scope, 1)})"]))
            if kinds[0] == INT:
                items[0] += self.maybe(" + 1", 0.2)
        items += [self.value(kind, scope, self.pick([0, 0, 0, 1, 1, 2])) for kind in kinds[len(items) :]]
        columns: Scope = []
        for at, kind in enumerate(kinds):
            free = [name for name in NAMES if all(name != column.text for column in columns)]
            name = items[at].split(".")[-1]
            if name not in free or Term(items[at], kind) not in scope or self.chance(0.3):
                name = self.pick(free)
                items[at] += f" AS {name}"
            columns.append(Term(name, kind))
        return f"SELECT {self.maybe('DISTINCT ', 0.12)}{', '.join(items)}{clauses}", columns

    def tie(self, left: Scope, right: Scope, wants_equality: bool = False) -> str:
        """A condition between two tables. It always reads the right one."""
        other, kind = self.pick([term for term in right if any(term.kind == own.kind for own in left)] or right)
        operands = [self.column(kind, left) + self.maybe(" + 1", 0.1 * (kind == INT)), other]
        self.random.shuffle(operands)
        operators = ["="] * 4 + ["IS NOT DISTINCT FROM"]
        if not wants_equality or self.chance(0.5):
            operators += ["<", ">=", "<>"]
        return f" {self.pick(operators)} ".join(operands)

    def grouping(self, scope: Scope, kinds: list[str], is_total: bool, keeps_empty: bool) -> Relation:
        """GROUP BY and HAVING, and the aggregates and keys."""
        keys = self.random.sample(scope, 0 if is_total else min(len(scope), self.pick([0, 1, 1, 2])))
        has_sets = bool(keys) and not keeps_empty and self.chance(0.15)
        # In HAVING, DuckDB would take a bare name inside this key for an alias of the select list.
        if keys and keys[0].kind == INT and not has_sets and self.chance(0.15) and "." in keys[0].text:
            keys[0] = Term(f"COALESCE({keys[0].text}, 1)", INT)
        text = f" GROUP BY {names(keys)}" if keys else ""
        if has_sets:
            text = f" GROUP BY {self.pick(['ROLLUP', 'CUBE'])} ({names(keys)})"
        with self.without_subqueries():
            terms = [self.aggregate(kind, scope) for kind in (kinds[0], INT)] + keys
        # In a stream, an aggregate without GROUP BY has no row while its input is empty.
        needs_rows = (has_sets or not keys) and not keeps_empty
        if self.chance(0.3):
            text += f" HAVING {self.value(BOOLEAN, terms, self.pick([1, 1, 2]), AND)}"
            return text + versions("", "", " AND COUNT(*) > 0" * needs_rows), terms
        return text + versions("", "", " HAVING COUNT(*) > 0" * needs_rows), terms

    def aggregate(self, kind: str, scope: Scope) -> Term:
        more = {INT: ["SUM", "COUNT", "COUNT"], DECIMAL: ["SUM"], BOOLEAN: ["BOOL_AND", "BOOL_OR"], STRING: []}
        function = self.pick(["MIN", "MAX", *more[kind]])
        argument = self.maybe("DISTINCT ", 0.15) + self.value(kind, scope, self.pick([0, 0, 0, 1]))
        call = "COUNT(*)" if function == "COUNT" and self.chance(0.6) else f"{function}({argument})"
        call += self.maybe(f" FILTER (WHERE {self.value(BOOLEAN, scope, 1)})", 0.1)
        if function == "SUM" and kind == DECIMAL:
            # DuckDB gives a sum all 38 digits, and then rounds what shares a column with it.
            call = versions("", "CAST(") + call + versions("", " AS DECIMAL(18, 4))")
        return Term(call, kind)

    def source(self) -> Relation:
        aliases = self.random.sample(ALIASES, len(ALIASES))
        is_join = self.spend(0.25)
        text, columns = self.table()
        if not is_join and self.chance(0.25):
            return text, columns
        alias = aliases.pop()
        text, scope = f"{text} AS {alias}", qualified(alias, columns)
        while is_join:
            text, scope = self.join(text, scope, aliases.pop())
            is_join = self.spend(0.25)
        return text, scope

    def join(self, text: str, left: Scope, alias: str) -> Relation:
        # In a stream, LATERAL makes the subquery around it count as correlated, which `grouping` does not model.
        if self.chance(0.12) and not self.has_subquery:
            query, columns = self.select(self.kinds(), left, self.chance(0.3))
            return f"{text} {self.maybe('LEFT ')}JOIN LATERAL ({query}) AS {alias} ON TRUE", left + qualified(
                alias, columns
            )
        table, columns = self.table()
        right = qualified(alias, columns)
        kind = self.pick(["INNER", "INNER", "LEFT", "LEFT", "RIGHT", "FULL", "CROSS"])
        text += f" {kind} JOIN {table} AS {alias}"
        if kind != "CROSS":
            text += f" ON {self.tie(left, right)}"
            with self.without_subqueries():
                more = self.pick([self.tie(left, right), self.value(BOOLEAN, left + right, self.pick([1, 2]))])
            if kind == "INNER" and self.chance(0.2):
                text += f" AND {self.value(BOOLEAN, left + right, 1)}"
            text += self.maybe(f" {self.pick(['AND', 'AND', 'OR'])} {more}", 0.4)
        return text, left + right

    def table(self) -> Relation:
        if self.spend(0.25):
            text, columns = self.top_n() if self.chance(0.15) else self.query([INT, *self.kinds()[1:]])
            return f"({text})", columns
        name = "w" if "w" in self.tables and self.chance(0.7) else self.pick(list(TABLES))
        return name, self.tables[name]

    def top_n(self) -> Relation:
        table, columns = self.table()
        columns = [column for column in columns if column.text != "n"][-3:]
        partition = self.maybe(f"PARTITION BY {self.pick(columns).text} ", 0.8)
        function = self.pick(["ROW_NUMBER", "RANK", "DENSE_RANK"])
        number = f"{function}() OVER ({partition}{self.order([column.text for column in columns])})"
        bound = self.pick(["= 1", "= 2", "<= 2", "< 4"])
        text = f"SELECT * FROM (SELECT {names(columns)}, {number} AS n FROM {table}) WHERE n {bound}"
        return text, [*columns, Term("n", INT)]

    def subquery(self, kind: str, scope: Scope) -> Phrase | None:
        if not self.spend(0.55):
            return None
        self.has_subquery = True
        outer = [term for term in scope if "(" not in term.text] if self.chance(0.75) else []
        if kind != BOOLEAN and self.chance(0.15):
            return f"({self.unordered([kind])[0]} {self.order(['1'])} LIMIT 1)", ATOM
        if kind != BOOLEAN:
            return f"({self.select([kind], outer, is_total=True)[0]})", ATOM
        if self.chance(0.3):
            text = self.select([INT], outer, self.chance(0.2), keeps_empty=True)[0] + self.maybe(" LIMIT 1", 0.1)
            return self.pick([(f"EXISTS ({text})", ATOM), (f"NOT EXISTS ({text})", NOT)])
        compared = self.kind()
        operand, kinds = self.value(compared, scope, self.pick([0, 0, 0, 1]), SUM), [self.comparable(compared)]
        if self.chance(0.25):
            return f"{operand} {self.pick(COMPARISONS)} ({self.select(kinds, outer, is_total=True)[0]})", COMPARISON
        text, _ = self.select(kinds, outer, self.chance(0.15)) if outer else self.query(kinds)
        if self.chance(0.2):
            return f"{operand} {self.pick(COMPARISONS)} {self.pick(['ANY', 'ALL'])} ({text})", COMPARISON
        return f"{operand} {self.maybe('NOT ')}IN ({text})", IN
