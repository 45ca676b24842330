"""Patterns for the calls of a disk at which something goes wrong. `disk/calls.py` says what a call looks like."""

# A random moment would seldom hit these calls. So more than half of the cuts come right after one of them.
UNDER_LOAD = [
    # The journal.
    r"^rename .*\.spare .*\.journal",
    r"^rename .*\.journal .*\.spare",
    r"^unlink .*journal/",
    r"^create .*journal/",
    r"fsync .*\.spare",
    r"fsyncdir .*/journal",
    r"^write .*\.journal",
    r"^after fsync .*\.journal",
    # The files of a partition.
    r"^create .*\.log$",
    r"^rename .*\.log$",
    r"^unlink .*\.log$",
    r"^after fsync .*\.log$",
    r"^rename .*\.deleted",
    r"\.key",
    r"\.index",
    r"checkpoint",
    r"compact",
    r"leader-epochs",
    r"producers",
    r"transactions",
    # The server's own state.
    r"/raft/",
    r"begun-logs",
    r"deleted-",
    r"__cursors",
    r"__kafka_groups",
    r"__queues",
    r"/archive/",
    # Any file.
    r"^mkdir",
    r"^truncate",
    r"^after fsyncdir",
]

DURING_A_START = [
    r"^write .*streams.*\.log",
    r"^after fsync",
    r"^unlink .*journal/",
    r"^rename",
    r"^truncate",
    r".",
]

# Logs are here twice, because they have the most kinds of syncs.
FAILING_SYNCS = [
    r"\.journal",
    r"\.spare",
    r"streams/.*\.log",
    r"streams/.*\.log",
    r"streams/.*\.tmp",
    r"/raft/",
    r"begun-logs",
]
