"""The SQL function that is deployed to the peers."""

from decimal import Decimal

import keystead


@keystead.function
def risk(device: str, amount: Decimal) -> int:
    return int(amount) + len(device)
