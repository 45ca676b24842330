"""The streams of the load. Each has another way in which the server writes or removes files."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Stream:
    name: str
    partition_count: int = 1
    # Small segments roll often, which creates, syncs and removes many files.
    segment_bytes: str | None = "24KiB"
    is_compacted: bool = False
    is_encrypted: bool = False
    is_tiered: bool = False
    has_one_replica: bool = False
    kept_messages: int | None = None
    kept_bytes: int | None = None
    compression: str | None = None

    @property
    def has_retention(self) -> bool:
        return bool(self.kept_messages or self.kept_bytes)

    def flags(self, server_count: int, has_archive: bool) -> list[str]:
        """The flags of `liftbridge-admin streams create`."""
        values = {
            "--partitions": self.partition_count,
            "--replication-factor": 1 if self.has_one_replica else server_count,
            "--segment-max-bytes": self.segment_bytes,
            "--compact-enabled": "true" if self.is_compacted else None,
            "--encryption": "true" if self.is_encrypted else None,
            "--tiered": str(self.is_tiered).lower() if has_archive else None,
            "--local-retention": "1s" if self.is_tiered else None,
            "--retention-max-messages": self.kept_messages,
            "--retention-max-bytes": self.kept_bytes,
            "--compression": self.compression,
        }
        return [f"{flag}={value}" for flag, value in values.items() if value is not None]


WIDE = Stream("wide", partition_count=40, segment_bytes=None)
# Its partitions get so few messages that they are parked.
RARE = Stream("rare", partition_count=12, segment_bytes=None)
# Large batches go past the journal.
LARGE = Stream("large", segment_bytes="1MiB", kept_bytes=4 << 20)
ROLLING = Stream("rolling", partition_count=2)
RETAINED = Stream("retained", kept_messages=400)
COMPACTED = Stream("compacted", is_compacted=True)
SECRET = Stream("secret", partition_count=2, is_encrypted=True)
SECRET_RETAINED = Stream("secret-retained", is_encrypted=True, kept_messages=400)
SECRET_COMPACTED = Stream("secret-compacted", is_encrypted=True, is_compacted=True)
TIERED = Stream("tiered", is_tiered=True)
TRUNCATED = Stream("truncated")
# The operator turns the encryption of this one on and off, moves the next, and pauses the third.
CHANGED = Stream("changed")
MOVED = Stream("moved", partition_count=2, has_one_replica=True)
PAUSED = Stream("paused", segment_bytes=None)
TRANSACTIONS = Stream("transactional", partition_count=3)
TRANSACTIONS_COMPACTED = Stream("transactional-compacted", is_compacted=True)
HTTP = Stream("http")
GRPC = Stream("grpc", segment_bytes=None, compression="zstd")
# It stores the topics that begin with `cut/`.
MQTT = Stream("mqtt.cut", segment_bytes=None)
NATS = Stream("nats")
JOBS = Stream("jobs", partition_count=2)
