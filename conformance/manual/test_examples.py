"""Runs the shop in each language twice, and checks what it has printed and stored."""

import json
from collections import Counter

import pytest
from pages import USUAL_SERVER, Step

OUTPUT = """\
published 3 orders
shipped tea to ada
shipped cake to bob
shipped coffee to eve
billed ada 450 cents
billed eve 300 cents
attempt 1 for bob failed: the amount must be positive
attempt 2 for bob failed: the amount must be positive
attempt 3 for bob failed: the amount must be positive
decoded a payment of 450 cents by ada
invoiced ada
invoiced bob
invoiced eve
"""


@pytest.mark.parametrize("language", ["python", "node", "go", "java", "rust"])
def test_shop(reader, language):
    # The Rust shop is built with the workspace. `cargo run` would build its libraries once more.
    command = "liftbridge-shop" if language == "rust" else f"examples/run {language}"
    prefix = "rust" if language == "rust" else "shop"
    reader.follow([USUAL_SERVER, *[Step("run", code=command, expected=OUTPUT)] * 2])

    def customers(stream, count, *options):
        code = f"liftbridge-admin subscribe {prefix}-{stream} --values {' '.join(options)}"
        values = reader.run(Step("repeat", code=code, expected="{…}\n" * count))
        return Counter(json.loads(value)["customer"] for value in values.splitlines())

    assert customers("invoices", 6) == {"ada": 2, "bob": 2, "eve": 2}
    assert customers("billing.dead", 2) == {"bob": 2}
    assert customers("payments", 2, "--decode") == {"ada": 2}
    for group in ["shipping", "invoicing"]:
        lags = json.loads(reader.run(Step("run", code=f"liftbridge-admin groups lag {prefix}-{group} --format json")))
        assert [row["lag"] for row in lags] == [0, 0]
