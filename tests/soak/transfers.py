"""Transfers between accounts in all partitions, through SQL's blocks and through the Python client's transactions."""

from abc import abstractmethod
from collections.abc import Iterator
from functools import partial

from connections import Link, Sql, is_sql_refusal, open_client, open_sql
from ledger import RETENTION_SECONDS, Ledger, Row, differences
from workload import Context, Workload

import keystead

# Few enough that transfers conflict now and then.
_ACCOUNTS = 40
_OPENING_BALANCE = 1_000_000
_PER_SECOND = 2


class _Transfers(Workload):
    """A transfer reads two balances, writes both and stores a receipt, so a lost update changes the sum."""

    def __init__(self, name: str, context: Context) -> None:
        super().__init__(name, context)
        self._random = context.random(name)
        self._ledger = Ledger(self.grid.folder / f"ledger-{name}.jsonl")
        self.add_client("sum", 0.5, self._check_sum)

    @abstractmethod
    def _balances(self) -> dict[int, int]:
        """The balances at one moment."""

    def _draw(self) -> tuple[int, int, int]:
        payer, payee = self._random.sample(range(_ACCOUNTS), 2)
        return payer, payee, self._random.randint(1, 1_000)

    def _check_sum(self) -> bool:
        balances = self._balances()
        if len(balances) != _ACCOUNTS or sum(balances.values()) != _ACCOUNTS * _OPENING_BALANCE:
            self.journal.fail(f"{self.name}: a snapshot has {sum(balances.values())} in {len(balances)} accounts")
        return True

    def _compare(self, balances: dict[int, int]) -> Iterator[str]:
        expected = dict.fromkeys(range(_ACCOUNTS), _OPENING_BALANCE)
        for payer, payee, amount in (operation.row for operation in self._ledger.applied()):
            expected[payer] -= amount
            expected[payee] += amount
        return differences("the bank", expected, balances)

    def counts(self) -> dict[str, int]:
        return self._ledger.counts()


class SqlTransfers(_Transfers):
    def __init__(self, context: Context) -> None:
        super().__init__("sql-transfers", context)
        with open_sql(self.grid, "admin", self.grid.veteran) as db:
            db.execute("CREATE TABLE accounts (id BIGINT PRIMARY KEY, balance BIGINT NOT NULL)")
            db.execute(
                f"INSERT INTO accounts VALUES {', '.join(f'({n}, {_OPENING_BALANCE})' for n in range(_ACCOUNTS))}"
            )
            db.execute(f"""
                CREATE TABLE transfers (id BIGINT PRIMARY KEY, payer BIGINT, payee BIGINT, amount BIGINT)
                WITH ('retention' = '{RETENTION_SECONDS} s')""")
        self.grid.create_user("teller", "write:map:accounts", "write:map:transfers")
        self._reader = Link(open_sql, self.grid, "teller", roams=True)
        for name, roams in (("staying", False), ("roaming", True)):
            self.add_client(
                name, _PER_SECOND, partial(self._transfer, Link(open_sql, self.grid, "teller", roams=roams))
            )

    def _transfer(self, link: Link[Sql]) -> bool:
        payer, payee, amount = row = self._draw()
        committing = False
        with link.use() as db, self._ledger.attempt(row, lambda e: not committing or is_sql_refusal(e)) as number:
            with db.transaction():
                for account, change in ((payer, -amount), (payee, amount)):
                    [(balance,)] = db.execute("SELECT balance FROM accounts WHERE id = %s", (account,))
                    db.execute("UPDATE accounts SET balance = %s WHERE id = %s", (balance + change, account))
                db.execute("INSERT INTO transfers VALUES (%s, %s, %s, %s)", (number, *row))
                committing = True
            return True

    def _balances(self) -> dict[int, int]:
        with self._reader.use() as db, db.transaction():
            db.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ")
            return {row[0]: row[1] for row in db.execute("SELECT id, balance FROM accounts")}

    def _receipts(self) -> list[tuple[int, Row]]:
        with open_sql(self.grid, "teller", self.grid.veteran) as db:
            return [(row[0], row[1:]) for row in db.execute("SELECT * FROM transfers")]

    def audit(self) -> Iterator[str]:
        yield from self._ledger.reconcile(self._receipts)
        with open_sql(self.grid, "teller", self.grid.veteran) as db:
            yield from self._compare({row[0]: row[1] for row in db.execute("SELECT id, balance FROM accounts")})

    def tamper(self) -> None:
        with open_sql(self.grid, "teller", self.grid.veteran) as db:
            db.execute("UPDATE accounts SET balance = balance + 1 WHERE id = 0")


def _is_client_refusal(error: Exception) -> bool:
    return isinstance(error, keystead.UnavailableError | keystead.ConflictError)


class ClientTransfers(_Transfers):
    def __init__(self, context: Context) -> None:
        super().__init__("client-transfers", context)
        with open_client(self.grid, "admin") as admin:
            accounts = admin.create_map("bank-accounts", keystead.INT, keystead.INT)
            accounts.put_many(dict.fromkeys(range(_ACCOUNTS), _OPENING_BALANCE))
            admin.create_map("bank-receipts", keystead.INT, keystead.JSON, ttl=RETENTION_SECONDS)
        self.grid.create_user("bank", "write:map:bank-*")
        # One client for the whole run, which has to follow the members and the partitions.
        self._client = open_client(self.grid, "bank")
        self._accounts = self._client.map("bank-accounts", keystead.INT, keystead.INT)
        self._receipt_map = self._client.map("bank-receipts", keystead.INT, keystead.JSON)
        for name in ("first", "second"):
            self.add_client(name, _PER_SECOND, self._transfer)

    def _transfer(self) -> bool:
        payer, payee, amount = row = self._draw()

        def move(transaction: keystead.Transaction) -> None:
            for account, change in ((payer, -amount), (payee, amount)):
                transaction.put(self._accounts, account, transaction.get(self._accounts, account, 0) + change)
            transaction.put(self._receipt_map, number, list(row))

        with self._ledger.attempt(row, _is_client_refusal) as number:
            self._client.atomically(move)
        return True

    def _balances(self) -> dict[int, int]:
        return {entry.key: entry.value for entry in self._accounts.scan_snapshot()}

    def _receipts(self) -> list[tuple[int, Row]]:
        return [(entry.key, tuple(entry.value)) for entry in self._receipt_map.scan()]

    def audit(self) -> Iterator[str]:
        yield from self._ledger.reconcile(self._receipts)
        yield from self._compare({entry.key: entry.value for entry in self._accounts.scan()})

    def tamper(self) -> None:
        self._receipt_map.delete(self._ledger.applied()[-1].id)
