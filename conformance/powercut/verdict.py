"""The ways in which a run ends."""

from enum import IntEnum


class Verdict(IntEnum):
    """The exit code of a run."""

    RIGHT = 0
    FAULT = 1
    COULD_NOT_TELL = 2


class Fault(Exception):
    """The server has broken a promise. Any other exception is a failure of this program or of its machine."""
