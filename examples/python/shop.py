"""A small shop. It runs all its steps for three orders, or the step that its argument names."""

import math
import sys
from collections.abc import Callable
from contextlib import suppress

import httpx
from addresses import HTTP
from bill import TRIES, bill
from invoice import invoice
from pay import pay
from publish import ORDERS, publish
from ship import ship


def create(path: str, body: dict[str, object]) -> None:
    response = httpx.post(f"{HTTP}/v1/{path}", json=body, timeout=30)
    # 409 means that an earlier run has created it.
    if response.is_error and response.status_code != 409:
        sys.exit(response.text)


def main(chosen: list[str]) -> None:
    # A reader that runs alone goes on until Ctrl-C, as in a real service.
    limit = math.inf if chosen else len(ORDERS)
    steps: dict[str, Callable[[], None]] = {
        "publish": publish,
        "ship": lambda: ship(limit),
        "bill": lambda: bill(limit),
        "pay": pay,
        "invoice": lambda: invoice(limit),
    }
    if not set(chosen) <= set(steps):
        sys.exit(f"the steps are: {', '.join(steps)}")

    for stream in ["shop-orders", "shop-payments", "shop-invoices"]:
        # With this setting, Liftbridge's tools put a key into the same partition as our client does.
        create("streams", {"name": stream, "partitions": 2, "settings": {"key-hash": "murmur2"}})
    settings = {"tries": TRIES, "retry": "1s"}
    create("queues", {"name": "shop-billing", "streams": ["shop-orders"], "settings": settings})
    for name in chosen or steps:
        steps[name]()


if __name__ == "__main__":
    with suppress(KeyboardInterrupt):
        main(sys.argv[1:])
