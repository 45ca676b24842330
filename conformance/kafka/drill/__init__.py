"""The parts of `test_drill.py`."""

import pytest

pytest.register_assert_rewrite("drill.invoices", "drill.shop")
