"""A server with listeners for MQTT, Kafka and NATS."""

import os
import signal
from contextlib import contextmanager

from server import DEADLINE, Server, run, wait_until


class MqttServer(Server):
    def __init__(self, directory, settings):
        super().__init__(directory, settings)
        self.mqtt, self.kafka, self.nats = (self.reserve_address() for _ in range(3))
        self.mqtt_port, self.http_port = (int(address.split(":")[1]) for address in [self.mqtt, self.http])
        self.configure({"kafka.listen": self.kafka, "nats.embedded": "true", "nats.listen": self.nats})
        # For `mosquitto_pub`, `mosquitto_sub` and `mosquitto_rr`.
        self.flags = ["-h", "127.0.0.1", "-p", str(self.mqtt_port)]

    def command(self, *flags):
        return super().command("--mqtt-listen", self.mqtt, *flags)

    def use_store(self, folder):
        folder.mkdir(exist_ok=True)
        self.configure({"storage.tiered.remote.type": "local", "storage.tiered.remote.path": folder})

    def crash_and_start(self):
        self.kill()
        self.start()

    @contextmanager
    def frozen(self):
        """All threads of the server stand still within this block."""
        self.process.send_signal(signal.SIGSTOP)
        os.waitpid(self.process.pid, os.WUNTRACED)
        try:
            yield
        finally:
            self.process.send_signal(signal.SIGCONT)

    def fill(self, topic, values, stream="mqtt"):
        """Publishes many messages through gRPC."""
        admin = [self.programs / "liftbridge-admin", "--address", self.grpc, "--timeout", f"{DEADLINE}s"]
        lines = "".join(f"{value}\n" for value in values).encode()
        run(*admin, "publish", stream, "--stdin", "--key", topic, "--ack", "all", input=lines, env=self.environment)

    def sessions(self, *flags):
        """The listed sessions by their client ids."""
        return {each["client_id"]: each for each in self.shown("mqtt", "sessions", *flags)["sessions"]}

    def listed(self, client_id, **fields):
        """Waits until the list shows the session with these fields, and returns its row."""

        def matching():
            row = self.sessions().get(client_id, {})
            return fields.items() <= row.items() and row

        return wait_until(matching, f"the session {client_id} with {fields}")
