"""Unchanged clients of all five protocols. Each knows all servers, begins at its home, and notes its progress.

Time-outs are the defaults of the libraries, or longer than any allowed standstill. So a client moves on because the
server tells it to. Only a request of NATS has a short one, since core NATS may drop a message without a word.
"""

import asyncio
import itertools
import json
import os
import select
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from enum import Enum, auto
from pathlib import Path
from typing import Any

import httpx
import nats
from confluent_kafka import Consumer, Producer
from faults import OUR_CLIENT
from paho.mqtt.client import Client as Paho
from paho.mqtt.enums import CallbackAPIVersion, MQTTErrorCode
from proxied_cluster import HOMES, ProxiedCluster, devices_of, orders_of
from server import DEADLINE, Argument, run

HERE = Path(__file__).parent
# Between two messages of a publisher. The programs in Java and Go have the same pause.
PAUSE_SECONDS = 0.4
HTTP_SECONDS_MAX = 30
NATS_SECONDS_MAX = 2
MQTT_SUBSCRIBER_COUNT = 2 * len(HOMES)


class Role(Enum):
    PUBLISHER = auto()
    READER = auto()
    # A subscriber of core NATS, which may miss messages.
    LISTENER = auto()


class Client:
    """What one client has got: the acks of a publisher, or the deliveries of a reader."""

    def __init__(self, kind: str, role: Role, home: str, stream: str) -> None:
        self.name = f"{kind} at {home} for {stream}"
        self.role = role
        self.home = home
        self.stream = stream
        self.values: set[str] = set()
        self.times: list[float] = []

    def note(self, value: str) -> None:
        # A message that comes again is no progress.
        if value not in self.values:
            self.values.add(value)
            self.times.append(time.monotonic())

    def has_worked_since(self, moment: float) -> bool:
        return bool(self.times) and self.times[-1] > moment

    def standstill(self, start: float, end: float) -> float:
        """The longest time without progress between these moments."""
        moments = [start, *(moment for moment in self.times if start < moment < end), end]
        return max(later - earlier for earlier, later in itertools.pairwise(moments))


class Clients:
    """One client of each kind for each home. They run until `cleanup` ends."""

    def __init__(self, cluster: ProxiedCluster, cleanup: ExitStack) -> None:
        self.cluster = cluster
        self.all: list[Client] = []
        self._cleanup = cleanup
        self._stopped = threading.Event()
        self._threads: list[threading.Thread] = []
        self._admin_publishers: list[subprocess.Popen[str]] = []
        # Clients that stay with one server return to their home when this changes.
        self._round = 0
        # The names of the MQTT subscribers that have subscribed.
        self._mqtt_subscribed: set[str] = set()
        cleanup.callback(self._stop)
        self._start_java()
        go_program = cluster.directory / "steady"
        run("go", "build", "-o", go_program, "./steady", cwd=HERE.parent / "go")
        for home in HOMES:
            self._start_admin(home)
            self._start_go(go_program, home)
            self._start_in_python(home)

    def send_home(self) -> None:
        """Has the clients of NATS and MQTT connect to their homes again. Those of HTTP follow `/ready`."""
        self._round += 1

    def end_admin_publishers(self) -> list[int]:
        """Returns their exit codes, which are 0 if all their messages were acknowledged."""
        publishers, self._admin_publishers = self._admin_publishers, []
        return [publisher.wait(DEADLINE) for publisher in publishers]

    def _stop(self) -> None:
        self._stopped.set()
        for thread in self._threads:
            thread.join(DEADLINE)

    def _add(self, kind: str, role: Role, home: str, stream: str | None = None) -> Client:
        self.all.append(Client(kind, role, home, stream or orders_of(home)))
        return self.all[-1]

    def _spawn(self, work: Callable[..., object], *arguments: object) -> None:
        self._threads.append(threading.Thread(target=work, args=arguments, daemon=True))
        self._threads[-1].start()

    def _values(self, client: Client) -> Iterator[str]:
        for number in itertools.count():
            if self._stopped.wait(PAUSE_SECONDS):
                return
            yield f"{client.name} {number}"

    def _launch(self, name: str, command: list[Argument], on_line: Callable[[str], None]) -> subprocess.Popen[str]:
        environment = self.cluster.servers[HOMES[0]].environment
        with (self.cluster.directory / f"{name}.log").open("w") as log:
            pipe = subprocess.PIPE
            process = subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=log, text=True, env=environment)
        self._cleanup.callback(process.wait)
        self._cleanup.callback(process.kill)

        def read() -> None:
            for line in process.stdout or []:
                on_line(line.rstrip("\n"))

        self._spawn(read)
        return process

    def _kafka_addresses(self, home: str) -> str:
        return ",".join(server.kafka for server in self.cluster.starting_at(home))

    def _start_java(self) -> None:
        clients = {}
        for home in HOMES:
            clients["acked", orders_of(home)] = self._add("Java producer", Role.PUBLISHER, home)
            clients["got", orders_of(home)] = self._add("Java consumer", Role.READER, home)

        def note(line: str) -> None:
            event, stream, value = line.split(" ", 2)
            clients[event, stream].note(value)

        java = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", f"{os.environ['KAFKA_JARS']}/*"]
        arguments = [self._kafka_addresses(HOMES[0]), *map(orders_of, HOMES)]
        self._launch("java", [*java, HERE / "Steady.java", *arguments], note)

    def _start_go(self, program: Path, home: str) -> None:
        addresses = ",".join(server.grpc_proxy for server in self.cluster.starting_at(home))
        for action, client in [
            ("publish", self._add("Go publisher", Role.PUBLISHER, home)),
            ("subscribe", self._add("Go subscriber", Role.READER, home)),
        ]:
            self._launch(client.name, [program, addresses, client.stream, action], client.note)

    def _start_admin(self, home: str) -> None:
        publisher = self._add("liftbridge-admin publish", Role.PUBLISHER, home)
        subscriber = self._add("liftbridge-admin subscribe", Role.READER, home)

        def note(value: str) -> None:
            subscriber.note(value)
            # `publish` reports its acks only at its end. Until then, a delivery shows that a message is committed.
            if value.startswith(publisher.name):
                publisher.note(value)

        def launch(client: Client, *arguments: str) -> subprocess.Popen[str]:
            command = self.cluster.admin_command(home, *arguments, client.stream)
            process = self._launch(client.name, command, note if client is subscriber else print)
            self.cluster.network.callers[process.pid] = OUR_CLIENT
            return process

        def feed(process: subprocess.Popen[str]) -> None:
            assert process.stdin
            with suppress(BrokenPipeError), process.stdin as lines:
                for value in itertools.takewhile(lambda _: process in self._admin_publishers, self._values(publisher)):
                    print(value, file=lines, flush=True)

        launch(subscriber, "subscribe", "--follow", "--values")
        # With its default time-out, the command would give up within an allowed standstill.
        self._admin_publishers.append(launch(publisher, "publish", "--stdin", "--timeout", "1m"))
        self._spawn(feed, self._admin_publishers[-1])

    def _start_in_python(self, home: str) -> None:
        self._spawn(self._produce, self._add("librdkafka producer", Role.PUBLISHER, home))
        self._spawn(self._consume, self._add("librdkafka consumer", Role.READER, home))
        self._spawn(asyncio.run, self._use_nats(self._add("NATS subscriber", Role.LISTENER, home)))
        # These clients do not look for the leader. For the streams of its neighbour, their home needs a link.
        neighbour = HOMES[HOMES.index(home) - 1]
        for leader in [home, neighbour]:
            orders = orders_of(leader)
            devices = devices_of(leader)
            self._spawn(self._post, self._add("HTTP publisher", Role.PUBLISHER, home, orders))
            self._spawn(self._poll, self._add("HTTP reader", Role.READER, home, orders))
            self._spawn(asyncio.run, self._use_nats(self._add("NATS publisher", Role.PUBLISHER, home, orders)))
            self._spawn(self._use_mqtt, self._add("MQTT publisher", Role.PUBLISHER, home, devices))
            self._spawn(self._use_mqtt, self._add("MQTT subscriber", Role.READER, home, devices))

    def _librdkafka_settings(self, client: Client) -> dict[str, object]:
        # Without the level, the library prints each lost connection.
        return {"bootstrap.servers": self._kafka_addresses(client.home), "log_level": 3}

    def _produce(self, client: Client) -> None:
        def note(error: object, message: Any) -> None:
            if not error:
                client.note(message.value().decode())

        producer = Producer(self._librdkafka_settings(client) | {"enable.idempotence": True})
        for value in self._values(client):
            producer.produce(client.stream, value, on_delivery=note)
            producer.poll(0)
        producer.purge()
        producer.flush(0)

    def _consume(self, client: Client) -> None:
        settings = {"group.id": client.name, "auto.offset.reset": "earliest"}
        consumer = Consumer(self._librdkafka_settings(client) | settings)
        consumer.subscribe([client.stream])
        while not self._stopped.is_set():
            message = consumer.poll(PAUSE_SECONDS)
            if message is not None and not message.error():
                client.note(message.value().decode())
        consumer.close()

    def _request(self, http: httpx.Client, client: Client, method: str, path: str, **options: Any) -> Any:
        """Repeats a request until it succeeds. Like a load balancer, it takes a server whose `/ready` answers 200."""
        while not self._stopped.is_set():
            with suppress(httpx.HTTPError, StopIteration):
                urls = (server.url for server in self.cluster.starting_at(client.home))
                ready = next(url for url in urls if http.get(f"{url}/ready").is_success)
                url = f"{ready}/v1/streams/{client.stream}/{path}"
                return http.request(method, url, **options).raise_for_status().json()
            self._stopped.wait(PAUSE_SECONDS)
        return None

    def _post(self, client: Client) -> None:
        with httpx.Client(timeout=HTTP_SECONDS_MAX, verify=False) as http:
            for value in self._values(client):
                if self._request(http, client, "POST", "publish/raw", content=value):
                    client.note(value)

    def _poll(self, client: Client) -> None:
        parameters = {"from": "earliest", "wait": "20", "limit": "1000"}
        with httpx.Client(timeout=HTTP_SECONDS_MAX, verify=False) as http:
            while page := self._request(http, client, "GET", "messages", params=parameters):
                for message in page["messages"]:
                    client.note(message["value"])
                parameters["from"] = page["next"]
                self._stopped.wait(PAUSE_SECONDS)

    async def _use_nats(self, client: Client) -> None:
        numbers = itertools.count()

        async def note(message: Any) -> None:
            # Messages of other protocols arrive in a binary envelope.
            client.note(message.data.decode(errors="replace"))

        async def ignore(_error: Exception) -> None:
            """Without this, the library prints a traceback for each lost connection."""

        while not self._stopped.is_set():
            began_in = self._round
            servers = [f"nats://{server.nats}" for server in self.cluster.starting_at(client.home)]
            connection = await nats.connect(servers, dont_randomize=True, error_cb=ignore)
            if client.role is Role.LISTENER:
                await connection.subscribe(client.stream, cb=note)
            while began_in == self._round and not self._stopped.is_set():
                await asyncio.sleep(PAUSE_SECONDS)
                if client.role is Role.PUBLISHER:
                    await _request_ack(connection, client, f"{client.name} {next(numbers)}")
            await connection.close()

    def _use_mqtt(self, client: Client) -> None:
        """Paho knows one address. So this gives it the next one when a connection has ended."""
        topic = f"{client.stream.removeprefix('mqtt.')}/readings"
        sent: dict[int, str] = {}
        device = Paho(CallbackAPIVersion.VERSION2, client_id=client.name, clean_session=False)
        device.on_publish = lambda _device, _data, packet_id, *_: client.note(sent.pop(packet_id))
        device.on_message = lambda _device, _data, message: client.note(message.payload.decode())
        if client.role is Role.READER:
            device.on_connect = lambda *_: device.subscribe(topic, qos=1)
            device.on_subscribe = lambda *_: self._mqtt_subscribed.add(client.name)
        began_in = None
        for value in self._values(client):
            if began_in != self._round:
                began_in = self._round
                servers = itertools.cycle(self.cluster.starting_at(client.home))
                device.disconnect()
            if not _exchange_packets(device):
                host, port = next(servers).mqtt.split(":")
                with suppress(OSError):
                    device.connect(host, int(port))
            # A new session gets no earlier messages, so the publisher waits for all subscriptions.
            elif client.role is Role.PUBLISHER and len(self._mqtt_subscribed) == MQTT_SUBSCRIBER_COUNT:
                sent[device.publish(topic, value, qos=1).mid] = value


async def _request_ack(connection: Any, client: Client, value: str) -> None:
    with suppress(nats.errors.Error, OSError):
        headers = {"Liftbridge-Ack": "all"}
        reply = await connection.request(client.stream, value.encode(), NATS_SECONDS_MAX, headers=headers)
        if "offset" in json.loads(reply.data):
            client.note(value)


def _exchange_packets(device: Paho) -> bool:
    """Returns false if the connection has ended."""
    while (connection := device.socket()) and select.select([connection], [], [], 0)[0]:
        if device.loop(timeout=0) != MQTTErrorCode.MQTT_ERR_SUCCESS:
            return False
    return bool(connection) and device.loop(timeout=0) == MQTTErrorCode.MQTT_ERR_SUCCESS
