"""Planted faults. Each makes the server break a promise, to show that the checks notice it."""

from dataclasses import dataclass, field

from server import Settings


@dataclass(frozen=True)
class Plant:
    # From the end of the setup on, the disk ignores the syncs that match this pattern.
    ignored_syncs: str | None = None
    # The first cut waits for these calls in turn, and then for acks. Before that, the plant may lose nothing.
    awaited_calls: list[str] = field(default_factory=list)
    settings: Settings = field(default_factory=dict)
    # Arguments for `liftbridge-admin`, which runs between a cut and its check.
    command: list[str] = field(default_factory=list)


NO_PLANT = Plant()
# When the server retires a file of the journal, it relies on the logs alone for the messages in it.
JOURNAL_FILE_RETIRED = [r"^rename .*\.journal .*\.spare|^unlink .*\.journal", r"^after fsyncdir .*/journal$"]

PLANTS = {
    "all": Plant(ignored_syncs="."),
    "journal": Plant(ignored_syncs=r"^fsync .*\.journal"),
    "journal-names": Plant(ignored_syncs=r"^fsyncdir .*/journal$", awaited_calls=[r"^(create|rename) .*\.journal$"]),
    "logs": Plant(ignored_syncs=r"^fsync .*streams/.*\.log", awaited_calls=JOURNAL_FILE_RETIRED),
    "log-names": Plant(ignored_syncs=r"^fsyncdir .*streams/.*/\d+$", awaited_calls=JOURNAL_FILE_RETIRED),
    "raft": Plant(ignored_syncs=r"^fsync .*/raft/"),
    "keys": Plant(ignored_syncs=r"^fsync .*\.key", awaited_calls=[r"^after fsync .*-secret/.*\.key"]),
    "sync-never": Plant(settings={"log.sync": "never"}),
    # All streams share the journal. So no ignored sync can lose the state of a queue and keep its jobs.
    "queue-goes-back": Plant(command=["queues", "seek", "work", "--to", "earliest", "--yes"]),
    "queue-skips": Plant(command=["queues", "seek", "work", "--to", "new", "--yes"]),
}
