"""Overwrites and purges the keys of a JetStream bucket. Each key has its last acknowledged state, or a later one."""

import base64
import json
import random
import time
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from verdict import Fault

from .base import Client, Context
from .ledger import Logs
from .nats_connection import NatsConnection

STREAM = "KV_cuts"
KEY_COUNT = 8
MESSAGE_NOT_FOUND = 10037


@dataclass
class Key:
    subject: str
    # None stands for no message.
    acknowledged: bytes | None = None
    requested: bytes | None = None


class BucketUser(Client):
    success = "bucket acks"
    successes_needed = 10

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.connection = NatsConnection(context)
        self.has_purged = False
        self.keys: list[Key] = []
        self.changing = [self._new_key() for _ in range(KEY_COUNT)]
        config = {"name": STREAM, "subjects": ["$KV.cuts.>"], "max_msgs_per_subject": 1, "discard": "new"}
        self._must_call("STREAM.CREATE", config | {"num_replicas": len(context.machines)})

    def step(self) -> None:
        position = random.randrange(KEY_COUNT)
        key = self.changing[position]
        if random.random() < 0.15:
            key.requested = None
            answer = self._call("STREAM.PURGE", {"filter": key.subject})
        else:
            # With large values, the log is soon worth a compaction.
            key.requested = self.context.new_value(random.choice([100, 8000]))
            answer = self.connection.request(key.subject, key.requested)
        if answer and "error" not in answer:
            key.acknowledged = key.requested
            self.has_purged |= key.requested is None
            # So the first cut waits for a purge too.
            if self.has_purged:
                self.count_success()
            self.context.pause(2)
        else:
            # The request may still take effect, and would then rightly undo a later one. So this key gets none.
            self.changing[position] = self._new_key()
            time.sleep(0.1)

    def check(self, logs: Logs) -> Iterator[str]:
        count = 0
        for key in self.keys:
            message = self._must_call("STREAM.MSG.GET", {"last_by_subj": key.subject}).get("message")
            stored = base64.b64decode(message["data"]) if message else None
            count += stored is not None
            if stored in (key.acknowledged, key.requested):
                # What a client has read must stay too.
                key.acknowledged = stored
            else:
                yield f"`{key.subject}` was set to {key.acknowledged!r:.20}, and has {stored!r:.20}"
        if (shown := self._must_call("STREAM.INFO", {})["state"]["messages"]) != count:
            yield f"the bucket has {count} keys, and {shown} messages"

    def close(self) -> None:
        self.connection.close()

    def _new_key(self) -> Key:
        self.keys.append(Key(f"$KV.cuts.{len(self.keys)}"))
        return self.keys[-1]

    def _call(self, call: str, request: dict[str, Any]) -> Any:
        return self.connection.request(f"$JS.API.{call}.{STREAM}", json.dumps(request).encode())

    def _must_call(self, call: str, request: dict[str, Any]) -> Any:
        # The stream may have no leader yet.
        for _ in range(30):
            answer = self._call(call, request)
            if answer and answer.get("error", {}).get("err_code") in (None, MESSAGE_NOT_FOUND):
                return answer
            time.sleep(1)
        raise Fault(f"the servers do not answer `{call}` for the bucket: {answer}")
