"""A server with the NATS endpoint and Kafka's listener."""

from pathlib import Path

from server import Server, Settings


class JetStreamServer(Server):
    def __init__(self, directory: Path, settings: Settings) -> None:
        super().__init__(directory, settings)
        self.nats = self.reserve_address()
        self.kafka = self.reserve_address()
        self.nats_url = f"nats://{self.nats}"
        self.configure({"kafka.listen": self.kafka, "nats.embedded": "true", "nats.listen": self.nats})

    def crash_and_start(self) -> None:
        self.kill()
        self.start()
