"""The topics of a job that copies numbers from `input` to `output`."""

from clients import Admin, produce, values

PARTITIONS = 3
# A multiple of the partitions, so that each key stays on one of them.
KEYS = 30


def create_input_and_output(broker):
    for topic in ["input", "output"]:
        Admin(broker).create(topic, PARTITIONS)


def add_input(broker, numbers):
    records = [{"key": b"%d" % (it % KEYS), "value": b"%d" % it, "partition": it % PARTITIONS} for it in numbers]
    produce(broker, "input", records, enable_idempotence=True)


def output(broker, **more):
    return sorted(int(it) for partition in range(PARTITIONS) for it in values(broker, "output", partition, **more))
