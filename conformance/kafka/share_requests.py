"""A share group and its members, as single requests."""

import time
import uuid
from base64 import urlsafe_b64encode
from contextlib import closing

from clients import Admin
from raw_requests import Connection, batch
from server import wait_until

GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
# The type of a config's resource.
GROUP = 32
# Clients repeat a request after these codes.
PASSING = {6, 14, 15, 16}
EARLIEST = {"share.auto.offset.reset": "earliest"}


def ranges(partition):
    """The first offset, the last offset and the delivery count of what was acquired. Equal neighbours are joined."""
    joined = []
    for it in partition.acquired_records:
        continues = joined and joined[-1][1:] == (it.first_offset - 1, it.delivery_count)
        joined.append((joined.pop()[0] if continues else it.first_offset, it.last_offset, it.delivery_count))
    return joined


def partitions_of(response):
    return {it.partition_index: it for topic in response.responses for it in topic.partitions}


class ShareGroup:
    """Its name is that of its topic, too. The topic has two partitions."""

    def __init__(self, cleanup, broker):
        self.cleanup, self.broker, self.name = cleanup, broker, f"jobs-{uuid.uuid4().hex}"
        self.connection, self.admin = self.connect(), Admin(broker)
        self.admin.create(self.name, 2)
        [topic] = self.connection.call("Metadata", 12, topics=[{"name": self.name}]).topics
        self.topic_id = topic.topic_id
        self.call("FindCoordinator", 3, key=self.name, key_type=0)

    def connect(self):
        return self.cleanup.enter_context(closing(Connection(self.broker.address)))

    def call(self, request, version, part=lambda it: it, **fields):
        """Returns the part of the response that has the code."""

        def attempt():
            answer = part(self.connection.call(request, version, **fields))
            return answer.error_code not in PASSING and [answer]

        return wait_until(attempt, f"a lasting answer to {request}")[0]

    def produce(self, count, partition=0):
        """One batch."""
        records = batch([(int(time.time() * 1000), b"k%d" % number, b"v%d" % number) for number in range(count)])
        topics = [{"name": self.name, "partition_data": [{"index": partition, "records": records}]}]
        part = lambda it: it.responses[0].partition_responses[0]
        assert self.call("Produce", 10, part, acks=-1, timeout_ms=30_000, topic_data=topics).error_code == 0

    def resources(self, **fields):
        return [{"resource_type": GROUP, "resource_name": self.name, **fields}]

    def alter_configs(self, configs, **more):
        """Key 44. The value `None` deletes a config."""
        changes = [{"name": k, "config_operation": int(v is None), "value": v} for k, v in configs.items()]
        resources = self.resources(configs=changes)
        return self.call("IncrementalAlterConfigs", 1, lambda it: it.responses[0], resources=resources, **more)

    def configs(self):
        resources = self.resources(configuration_keys=None)
        described = self.call("DescribeConfigs", 4, lambda it: it.results[0], resources=resources)
        assert described.error_code == 0
        return {it.name: it for it in described.configs}

    def own_configs(self):
        return {name: it.value for name, it in self.configs().items() if it.config_source == 8}

    def configure(self, configs):
        assert self.alter_configs(configs).error_code == 0
        wait_until(lambda: configs.items() <= self.own_configs().items(), "the configs")

    def described(self):
        return self.call("ShareGroupDescribe", 1, lambda it: it.groups[0], group_ids=[self.name])

    def listed(self, **filters):
        groups = self.call("ListGroups", 5, **filters).groups
        return [(it.group_type, it.protocol_type, it.group_state) for it in groups if it.group_id == self.name]

    def delete(self):
        return self.call("DeleteGroups", 2, lambda it: it.results[0], groups_names=[self.name]).error_code

    def describe_offsets(self, topics, version=1):
        groups = [{"group_id": self.name, "topics": topics}]
        return self.call("DescribeShareGroupOffsets", version, lambda it: it.groups[0], groups=groups)

    def offsets(self, *partitions):
        """The oldest open offset and the lag of these partitions, or of all that have a state."""
        topics = [{"topic_name": self.name, "partitions": list(partitions)}] if partitions else None
        described = self.describe_offsets(topics)
        found = [it for topic in described.topics for it in topic.partitions]
        assert not described.error_code and not any(it.error_code for it in found)
        return {it.partition_index: (it.start_offset, it.lag) for it in found}

    def alter_offsets(self, offsets, topic=None):
        partitions = [{"partition_index": index, "start_offset": offset} for index, offset in offsets.items()]
        topics = [{"topic_name": topic or self.name, "partitions": partitions}]
        return self.call("AlterShareGroupOffsets", 0, group_id=self.name, topics=topics)

    def delete_offsets(self, topic=None):
        return self.call("DeleteShareGroupOffsets", 0, group_id=self.name, topics=[{"topic_name": topic or self.name}])


class Member:
    """It has its own connection. An ack is a first offset, a last offset and one or more types."""

    def __init__(self, group, version=2):
        self.group, self.version, self.connection = group, version, group.connect()
        self.id = urlsafe_b64encode(uuid.uuid4().bytes).decode().rstrip("=")
        self.epoch, self.session_epoch, self.assignment = 0, 0, {}

    def heartbeat(self, epoch=None, **fields):
        fields = {"group_id": self.group.name, "member_id": self.id} | fields
        answer = self.group.call(
            "ShareGroupHeartbeat", 1, member_epoch=self.epoch if epoch is None else epoch, **fields
        )
        if not answer.error_code:
            self.epoch = answer.member_epoch
            if answer.assignment:
                self.assignment = {it.topic_id: sorted(it.partitions) for it in answer.assignment.topic_partitions}
        return answer

    def join(self):
        """Kafka assigns the partitions in a later answer, when they have a state."""
        assert self.heartbeat(0, subscribed_topic_names=[self.group.name]).error_code == 0
        wait_until(lambda: self.assignment or self.heartbeat().error_code, "an assignment")
        assert self.assignment
        return self

    def send(self, request, acks, epoch, **fields):
        """`acks` has a list for each partition that the request names."""
        as_batch = lambda first, last, *types: {
            "first_offset": first,
            "last_offset": last,
            "acknowledge_types": [*types],
        }
        partitions = [
            {"partition_index": index, "acknowledgement_batches": [as_batch(*ack) for ack in of_partition]}
            for index, of_partition in acks.items()
        ]
        epoch = self.session_epoch if epoch is None else epoch
        topics = [{"topic_id": self.group.topic_id, "partitions": partitions}] if partitions else []
        own = {"group_id": self.group.name, "member_id": self.id, "share_session_epoch": epoch, "topics": topics}
        response = self.connection.call(request, self.version, **own | fields)
        if not response.error_code:
            self.session_epoch = epoch + 1
        return response

    def fetch(self, acks=None, epoch=None, **fields):
        limits = {"max_wait_ms": 100, "min_bytes": 1, "max_bytes": 1 << 20, "max_records": 500, "batch_size": 500}
        return self.send("ShareFetch", {0: []} if acks is None else acks, epoch, **limits | fields)

    def acknowledge(self, acks, epoch=None, **fields):
        return self.send("ShareAcknowledge", acks, epoch, **fields)

    def ack(self, *acks, **fields):
        """The code for partition 0."""
        response = self.acknowledge({0: acks}, **fields)
        assert response.error_code == 0
        return partitions_of(response)[0].error_code

    def poll(self, partition=0, **fields):
        """The ranges that one fetch acquires."""
        response = self.fetch({partition: []}, **fields)
        found = partitions_of(response).get(partition)
        assert response.error_code == 0 and (not found or found.error_code in {0, *PASSING})
        return ranges(found) if found else []

    def take(self, partition=0, **fields):
        return wait_until(lambda: self.poll(partition, **fields), "records")
