"""Paho publishes with QoS 1. A PUBACK has no offset, so the message must only be somewhere in the stream."""

import random
import time
from collections.abc import Iterator

from paho.mqtt.client import Client as Paho
from paho.mqtt.enums import CallbackAPIVersion, MQTTErrorCode

from .base import Client, Context
from .ledger import Logs, Partition, Record
from .streams import MQTT

TOPIC = "cut/a"
ACK_SECONDS_MAX = 10


class MqttPublisher(Client):
    streams = (MQTT,)
    success = "MQTT acks"

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.device: Paho | None = None
        self.acknowledged: set[Record] = set()

    def step(self) -> None:
        value = self.context.new_value(40)
        try:
            self.device = self.device or self._connect()
            _publish(self.device, value)
        except OSError:
            # A new device does not send the open message again, so no message may be stored twice.
            self.device = None
            time.sleep(0.1)
            return
        self.acknowledged.add(Record.of(value))
        self.count_success()
        self.context.pause(2)

    def check(self, logs: Logs) -> Iterator[str]:
        stored = {record._replace(key=None) for record in logs[Partition(MQTT.name, 0)].values()}
        if lost := self.acknowledged - stored:
            yield f"{len(lost)} messages with a PUBACK are lost"

    def _connect(self) -> Paho:
        host, port = random.choice(self.context.machines).mqtt.split(":")
        device = Paho(CallbackAPIVersion.VERSION2, client_id="cut", reconnect_on_failure=False)
        device.connect(host, int(port))
        return device


def _publish(device: Paho, value: bytes) -> None:
    message = device.publish(TOPIC, value, qos=1)
    if message.rc != MQTTErrorCode.MQTT_ERR_SUCCESS:
        raise ConnectionError
    deadline = time.monotonic() + ACK_SECONDS_MAX
    while not message.is_published():
        if device.loop(timeout=0.1) != MQTTErrorCode.MQTT_ERR_SUCCESS or time.monotonic() > deadline:
            raise ConnectionError
