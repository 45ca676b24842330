"""Bills the orders as a worker of a queue, which Kafka's clients call a share group."""

import json
import sys

from addresses import KAFKA
from confluent_kafka import AcknowledgeType, KafkaException, ShareConsumer

TRIES = 3


def charge(customer: str, cents: int) -> None:
    if cents <= 0:
        raise ValueError("the amount must be positive")
    print(f"billed {customer} {cents} cents")


def bill(limit: float) -> None:
    settings = {
        "bootstrap.servers": KAFKA,
        "group.id": "shop-billing",
        "share.acknowledgement.mode": "explicit",
        # The library warns that its share consumer is still a preview. This shows only errors.
        "log_level": 3,
    }
    with ShareConsumer(settings) as worker:
        worker.subscribe(["shop-orders"])
        ended = 0
        while ended < limit:
            for job in worker.poll(1):
                if job.error():
                    raise KafkaException(job.error())
                attempt = job.delivery_count()
                try:
                    order = json.loads(job.value())
                    charge(order["customer"], order["cents"])
                except (KeyError, TypeError, ValueError) as error:
                    customer = (job.key() or b"").decode(errors="replace")
                    print(f"attempt {attempt} for {customer} failed: {error}")
                    # The server retries the job, and makes a dead letter after the last attempt.
                    worker.acknowledge(job, AcknowledgeType.RELEASE)
                    if attempt >= TRIES:
                        ended += 1
                else:
                    worker.acknowledge(job, AcknowledgeType.ACCEPT)
                    ended += 1
            # A job whose ack is lost runs again, so a real charge must be safe to repeat.
            for failure in worker.commit_sync().values():
                if failure:
                    print(f"some jobs may run again: {failure}", file=sys.stderr)
