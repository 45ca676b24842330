"""Starts Liftbridge servers with a Kafka listener, Apache Kafka, and Kafka's tools."""

import os
import signal

import httpx

from parts import Part, free_port
from server import Cluster, Server, launch, run

# Short-lived tools start faster without the optimising compiler.
QUICK = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]


def java(main, *arguments, options=QUICK, log="warn"):
    """The command for a main class, with Kafka's libraries on the class path."""
    level = f"-Dorg.slf4j.simpleLogger.defaultLogLevel={log}"
    return ["java", *options, "-Xmx1g", level, "-cp", f"{os.environ['KAFKA_JARS']}/*", main, *map(str, arguments)]


def tool_command(name, broker, *arguments, **options):
    return java(f"org.apache.kafka.tools.{name}", "--bootstrap-server", broker.address, *arguments, **options)


def tool(name, broker, *arguments, **options):
    """Runs one of Kafka's tools, and returns its output."""
    return run(*tool_command(name, broker, *arguments), **options).decode()


def write_properties(path, properties):
    path.write_text("".join(f"{name}={value}\n" for name, value in properties.items()))
    return path


class Liftbridge(Server):
    """`settings` has the keys of the manual. `address` is for Kafka's clients."""

    def __init__(self, directory, settings):
        super().__init__(directory, {})
        self.address = self.reserve_address()
        self.configure({"kafka.listen": self.address, "kafka.groups.initial.rebalance.delay": "0s"} | settings)

    def publish_by_http(self, stream, **parameters):
        url, headers = f"{self.url}/v1/streams/{stream}/publish", {"Content-Type": "application/octet-stream"}
        httpx.post(url, content=b"by http", headers=headers, params=parameters).raise_for_status()

    def partition_directory(self, stream):
        [directory] = self.directory.glob(f"data/streams/*-{stream}/0")
        return directory

    def stats(self, stream):
        """What the log of partition 0 holds."""
        return self.shown("log", "stats", self.partition_directory(stream))


class Brokers(Cluster):
    """A running cluster. `address` is for Kafka's clients."""

    def __init__(self, servers):
        super().__init__(servers)
        self.address = ",".join(server.address for server in self)
        self.start()

    def kill_each(self, wait_for_progress):
        """Kills one server after the other, so every leader and coordinator dies. Clients go on while it is down."""
        for server in self:
            wait_for_progress()
            server.kill()
            wait_for_progress()
            server.start()
            self.wait_until_whole()


class ApacheKafka(Part):
    """One broker that is its own controller."""

    def __init__(self, cleanup, directory, properties, options=QUICK):
        self.address, controller = (f"127.0.0.1:{free_port(cleanup)}" for _ in range(2))
        own = {
            "process.roles": "broker,controller",
            "node.id": 1,
            "listeners": f"PLAINTEXT://{self.address},CONTROLLER://{controller}",
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": f"1@{controller}",
            "log.dirs": directory / "data",
            "group.initial.rebalance.delay.ms": 0,
            "offsets.topic.num.partitions": 1,
            "offsets.topic.replication.factor": 1,
            "transaction.state.log.num.partitions": 1,
            "transaction.state.log.replication.factor": 1,
            "transaction.state.log.min.isr": 1,
            "share.coordinator.state.topic.num.partitions": 1,
            "share.coordinator.state.topic.replication.factor": 1,
            "share.coordinator.state.topic.min.isr": 1,
            "group.share.assignment.interval.ms": 0,
            "group.share.min.heartbeat.interval.ms": 100,
            "group.share.min.record.lock.duration.ms": 1000,
        }
        file = write_properties(directory / "server.properties", own | properties)
        run(*java("kafka.tools.StorageTool", "format", "--cluster-id", "ApacheKafkaForTestsAAA", "--config", file))
        command = java("kafka.Kafka", file, options=options, log="info")
        super().__init__(cleanup, command, directory / "kafka.log", "Kafka Server started", signal.SIGKILL)


def background(cleanup, command, log, ready=""):
    """Starts a program that is killed at the end of the test."""
    process = launch(command, log, ready)
    cleanup.callback(process.wait)
    cleanup.callback(process.kill)
    return process
