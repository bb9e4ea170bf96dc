"""Random stacks of operators over plain columns, for the physical optimizer.

It moves sorts, limits and projections, and relies on the order of rows. So keys are mostly the first columns, which
makes the orders of neighbouring operators coincide.
"""

from random import Random

from expressions import versions

COLUMNS = {"t": ["id", "a", "b"], "u": ["id", "a", "b"], "v": ["id", "a", "c"]}
WINDOWS = [
    "ROW_NUMBER() OVER ({partition} ORDER BY {all})",
    "RANK() OVER ({partition} ORDER BY {key})",
    "DENSE_RANK() OVER ({partition} ORDER BY {key} DESC)",
    "LAG({key}, 2) OVER ({partition} ORDER BY {all})",
    "MIN(r) OVER ({partition} ORDER BY {all} ROWS BETWEEN 2 PRECEDING AND 1 PRECEDING)",
    "COUNT(r) OVER ({partition} ORDER BY CAST(FLOOR({key}) AS INT) DESC RANGE BETWEEN 1 PRECEDING AND 2 FOLLOWING)",
    "LEAD({key}) OVER ({partition} ORDER BY {all})",
    "COUNT(*) OVER ({partition})",
    "SUM({key}) OVER ({partition} ORDER BY {key})",
    "SUM({key}) OVER ({partition} ORDER BY {all} ROWS BETWEEN CURRENT ROW AND 1 FOLLOWING)",
]


class Shapes:
    """Each relation has the numeric columns `p`, `q` and `r`."""

    def __init__(self, random: Random) -> None:
        self.random = random
        self.pick = random.choice
        self.is_streamable = True

    def key(self) -> str:
        return self.pick("pppqqr")

    def order(self) -> str:
        keys = self.pick(["pqr", "pqr", "prq", "qpr", "rpq"])
        return ", ".join(key + self.pick(["", "", " NULLS LAST", " NULLS LAST", " DESC"]) for key in keys)

    def limit(self) -> str:
        return f" LIMIT {self.pick('11235')}{self.pick(['', '', ' OFFSET 1'])}"

    def statement(self) -> tuple[str, bool]:
        """A query, and whether the order of its rows is defined."""
        source = self.relation(self.pick([1, 1, 2, 2, 3]))
        columns = self.pick(["p", "p", "p, q", "p, q", "p, r", "q, p", "p, q, r"])
        text = f"SELECT {columns} FROM {source} AS x"
        if self.random.random() < 0.25:
            return text, False
        nulls = self.pick(["", "", " NULLS LAST", " DESC"])
        text += f" ORDER BY {columns.replace(',', nulls + ',')}{nulls}"
        if self.random.random() < 0.3:
            self.is_streamable = False
            return text, True
        return text + self.limit(), True

    def relation(self, depth: int) -> str:
        if depth == 0:
            name = self.pick(list(COLUMNS))
            p, q, r = self.random.sample(COLUMNS[name], 3)
            return f"(SELECT {p} AS p, {q} AS q, {r} AS r FROM {name})"
        x, y = (f"{self.relation(below)} AS {alias}" for below, alias in [(depth - 1, "x"), (depth // 3, "y")])
        operators = [self.join, self.simple] * 4 + [self.exists, self.lateral, self.twins] * 2 + [self.window] * 3
        return f"({self.pick(operators)(x, y)})"

    def tie(self) -> str:
        ties = [f"x.{self.key()} {self.pick(['='] * 6 + ['IS NOT DISTINCT FROM', '<'])} y.{self.key()}"]
        for _ in range(self.pick([0, 1, 1, 2])):
            ties.append(f"x.{self.pick('qr')} {self.pick(['=', '<', '>=', '<>'])} y.{self.pick('qr')}")
        return " AND ".join(ties)

    def join(self, x: str, y: str) -> str:
        kind = self.pick(["INNER", "INNER", "LEFT", "RIGHT", "FULL"])
        p, q, r = self.pick(
            [("x.p", "y.p", "y.q"), ("x.p", "y.q", "y.r"), ("x.p", "x.r", "y.p"), ("y.p", "x.p", "x.q")]
        )
        return f"SELECT {p} AS p, {q} AS q, {r} AS r FROM {x} {kind} JOIN {y} ON {self.tie()}"

    def lateral(self, x: str, y: str) -> str:
        top = f"SELECT * FROM {y} WHERE {self.tie()} ORDER BY {self.order()}{self.limit()}"
        return f"SELECT x.p, z.q, z.r FROM {x} {self.pick(['', 'LEFT'])} JOIN LATERAL ({top}) AS z ON TRUE"

    def exists(self, x: str, y: str) -> str:
        tests = [f"EXISTS (SELECT 1 FROM {y} WHERE {self.tie()})", f"x.{self.key()} IN (SELECT y.p FROM {y})"]
        return f"SELECT * FROM {x} WHERE {self.pick(['', '', 'NOT ', 'NOT ', 'x.q = 1 OR '])}{self.pick(tests)}"

    def twins(self, x: str, _: str) -> str:
        """Two subqueries that differ only in what can be pushed into their scans."""
        name, function = self.pick(list(COLUMNS)), self.pick(["MIN", "MAX", "SUM", "COUNT"])
        test = f"{self.pick(COLUMNS[name])} {self.pick('=<>')}"
        columns, bounds = self.random.choices(COLUMNS[name], k=2), self.random.choices("0123", k=2)
        # In a stream, an aggregate without GROUP BY has no row while its input is empty.
        having = versions("", "", " HAVING COUNT(*) > 0")
        q, r = (
            f"(SELECT {function}(z) AS z FROM (SELECT {column} AS z FROM {name} WHERE {test} {bound}) AS s{having})"
            for column, bound in zip(columns, bounds, strict=True)
        )
        return self.pick(
            [
                f"SELECT p, {q} AS q, {r} AS r FROM {x}",
                f"SELECT p, {q} AS q, {r} AS r FROM {x}",
                f"SELECT * FROM {x} WHERE p >= {q} OR q < {r}",
                f"SELECT p, m.z AS q, n.z AS r FROM {x}, {q} AS m, {r} AS n",
            ]
        )

    def window(self, x: str, _: str) -> str:
        partition = self.pick(["", "PARTITION BY p", "PARTITION BY q"])
        call = self.pick(WINDOWS).format(partition=partition, key=self.key(), all=self.order())
        return (
            f"SELECT * FROM (SELECT p, {call} AS q, r FROM {x}) AS x{self.pick(['', ' WHERE q = 2', ' WHERE q < 3'])}"
        )

    def simple(self, x: str, y: str) -> str:
        return self.pick(
            [
                f"SELECT p, q, COUNT(*) AS r FROM {x} GROUP BY p, q",
                f"SELECT p, COUNT(DISTINCT q) AS q, SUM(r) AS r FROM {x} GROUP BY p",
                f"SELECT DISTINCT p, q, 1 AS r FROM {x}",
                f"SELECT * FROM {x} WHERE {self.key()} {self.pick(['= 1', '> 1', 'IS NULL', '= r'])}",
                f"SELECT * FROM {x} ORDER BY {self.order()}{self.limit()}",
                f"SELECT * FROM {x} ORDER BY {self.order()}{self.limit()}",
                f"SELECT * FROM {x} {self.pick(['UNION ALL', 'UNION', 'EXCEPT'])} SELECT * FROM {y}",
                f"SELECT p, 1 AS q, 2 AS r FROM {x} {self.pick(['EXCEPT', 'INTERSECT'])} ALL SELECT q, 1, 2 FROM {y}",
                f"SELECT p, x.q, y.r FROM {x} {self.pick(['RIGHT', 'FULL'])} JOIN {y} USING (p)",
                f"SELECT p, q, (SELECT v.c FROM v WHERE v.id = x.{self.key()}) AS r FROM {x}",
                f"SELECT * FROM {x} UNION ALL SELECT p + 0.5, q, r FROM {y}",
                f"SELECT {self.pick(['-p', 'ABS(p - 1)', 'p + q', 'COALESCE(p, 1)'])} AS p, q, r FROM {x}",
            ]
        )
