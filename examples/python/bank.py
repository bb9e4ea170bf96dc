"""A task that debits an account. From the repository's root:

pip install ./clients/python
keystead start --worker-python python3 &
keystead deploy examples/python/bank.py
python3 examples/python/bank.py
"""

from dataclasses import dataclass

import keystead


@dataclass
class Account:
    balance: int
    debits: int = 0


@dataclass
class Order:
    amount: int


@dataclass
class Receipt:
    number: int
    balance: int


@keystead.task
def debit(ctx: keystead.TaskContext, order: Order) -> Receipt:
    """Debits the account that is the task's key. Calls for one account take turns, so it needs no lock."""
    if order.amount <= 0:
        raise keystead.RefusalError("bad_amount", "the amount must be positive")
    accounts = ctx.map("accounts", Account)
    account = accounts.get(ctx.key)
    if account is None:
        raise keystead.RefusalError("no_account", f"{ctx.key} has no account")
    if account.balance < order.amount:
        raise keystead.RefusalError("insufficient_funds", f"the balance is {account.balance}")
    account.balance -= order.amount
    account.debits += 1
    accounts[ctx.key] = account
    return Receipt(account.debits, account.balance)


def main() -> None:
    with keystead.connect() as grid:
        grid.create_map("accounts", keystead.TEXT, keystead.JSON).put("anna", {"balance": 100})
        for amount in (30, 50, 40):
            try:
                print(grid.task("debit", "anna", {"amount": amount}))
            except keystead.TaskError as error:
                print(error.cause)


if __name__ == "__main__":
    main()
