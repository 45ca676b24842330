"""Does what `conformance/go/reporter` does, with the unchanged python-liftbridge. That shows no headers."""

import json
import sys
from collections import Counter
from threading import Thread

from python_liftbridge import Lift, Message, Stream

client = Lift(sys.argv[1], timeout=60)
tries: Counter[bytes] = Counter()


def read(stream: str) -> None:
    for message in client.subscribe(Stream(stream, stream).start_at_earliest_received()):
        tries[message.value] += 1
        if message.value == b"third" and tries[message.value] == 3:
            print("billed", flush=True)
            continue
        report = {"stream": stream, "partition": 0, "offset": message.offset, "error": "bank is down"}
        client.publish(Message(json.dumps(report), "billing.failed").ack_policy_all())


for name in ["orders", "billing.retry"]:
    Thread(target=read, args=[name]).start()
