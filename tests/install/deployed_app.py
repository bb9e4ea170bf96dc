"""The app that python_client.py deploys."""

import keystead


@keystead.task
def visit(ctx: keystead.TaskContext) -> int:
    visits = ctx.map("visits")
    count: int = (visits.get(ctx.key) or 0) + 1
    visits[ctx.key] = count
    return count


@keystead.function
def domain_of(address: str) -> str:
    return address.rpartition("@")[2].lower()
