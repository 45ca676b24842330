"""A wait that may end without its event, unlike `wait_until` of the other suites."""

import time
from collections.abc import Callable


def wait_at_most[T](seconds: float, condition: Callable[[], T]) -> T:
    """Returns the first true result of `condition`, or its last false one."""
    deadline = time.monotonic() + seconds
    while not (result := condition()) and time.monotonic() < deadline:
        time.sleep(0.02)
    return result
