"""Debezium in a distributed worker of Kafka Connect, with the PostgreSQL that it reads."""

import os
import pwd
import re
import shutil
import signal
import tempfile
from contextlib import suppress
from pathlib import Path

import httpx
from brokers import background, java, write_properties
from clients import Admin, values
from parts import Part, free_port
from server import DEADLINE, run, wait_until

TOPIC = "shop.public.orders"


def start_postgres(cleanup, log):
    """Returns its port, and a function that runs SQL."""
    programs, port = max(Path("/usr/lib/postgresql").glob("*/bin")), str(free_port(cleanup))
    # PostgreSQL does not run as root, and another user cannot enter pytest's directories.
    data = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="liftbridge-postgres-")))
    options = {"cwd": data, "env": {"LC_ALL": "C"}}
    if os.geteuid() == 0:
        shutil.chown(data, "nobody")
        options |= {"user": "nobody", "group": pwd.getpwnam("nobody").pw_gid}
    run(programs / "initdb", "--no-sync", "--auth=trust", "--username=shop", "-D", data, **options)
    command = [programs / "postgres", "-F", "-D", data, "-h", "127.0.0.1", "-p", port, "-k", "", "--wal_level=logical"]
    Part(cleanup, command, log, "is ready to accept", signal.SIGQUIT, **options)
    return port, lambda sql: run(programs / "psql", "-h", "127.0.0.1", "-p", port, "-U", "shop", "-c", sql, "postgres")


class Debezium:
    """Sends the changes of the table `orders` to a broker. `worker` and `connector` may change before the start."""

    def __init__(self, cleanup, broker, directory):
        self.cleanup, self.broker, self.directory = cleanup, broker, directory
        port, self.sql = start_postgres(cleanup, directory / "postgres.log")
        self.sql("CREATE TABLE orders (id int PRIMARY KEY)")
        self.url = f"http://127.0.0.1:{free_port(cleanup)}"
        self.worker = {"bootstrap.servers": broker.address, "group.id": "connect", "listeners": self.url}
        self.worker |= {"offset.flush.interval.ms": 200, "plugin.discovery": "service_load"}
        self.worker |= {"scheduled.rebalance.max.delay.ms": 0, "offset.storage.partitions": 1}
        for part in ["key", "value"]:
            self.worker[f"{part}.converter"] = "org.apache.kafka.connect.storage.StringConverter"
        for kind in ["config", "offset", "status"]:
            self.worker |= {f"{kind}.storage.topic": f"connect-{kind}", f"{kind}.storage.replication.factor": 1}
        self.connector = {"connector.class": "io.debezium.connector.postgresql.PostgresConnector"}
        self.connector |= {"database.hostname": "127.0.0.1", "database.port": port, "database.user": "shop"}
        self.connector |= {"database.dbname": "postgres", "topic.prefix": "shop", "plugin.name": "pgoutput"}
        self.has_connector = False

    def start(self):
        """Returns a new worker. Only the first is given the connector, so a later one must find it in the topics."""
        properties = write_properties(self.directory / "worker.properties", self.worker)
        command = java("org.apache.kafka.connect.cli.ConnectDistributed", properties, log="info")
        process = background(self.cleanup, command, self.directory / "connect.log", "Finished starting connectors")
        self.has_connector = self.has_connector or wait_until(self._create_connector, "the connector")
        return process

    def _create_connector(self):
        with suppress(httpx.TransportError):
            return httpx.put(f"{self.url}/connectors/shop/config", json=self.connector, timeout=DEADLINE).is_success

    def insert(self, ids):
        self.sql("INSERT INTO orders VALUES " + ", ".join(f"({it})" for it in ids))

    def changes(self, **more):
        """The id and the operation of each change. `r` is a row of the snapshot, and `c` a new row."""
        rows = values(self.broker, TOPIC, **more) if Admin(self.broker).partitions(TOPIC) else []
        found = (re.search(r"after=Struct\{id=(\d+).*op=(\w)", row.decode()) for row in rows)
        return [(int(it[1]), it[2]) for it in found]
