"""Counts the records of each key from `input` into `output`, exactly once. Arguments: ADDRESS STATE-DIRECTORY KEYS

The numbers of the input go to the keys in turn. So the key and its count give the number again, if the state is exact.
"""

import sys

from quixstreams import Application, State

address, directory, keys = sys.argv[1:]


def number_by_count(number: int, state: State) -> int:
    count = int(state.get("count", 0))
    state.set("count", count + 1)
    return count * int(keys) + number % int(keys)


application = Application(
    address,
    consumer_group="counters",
    auto_offset_reset="earliest",
    processing_guarantee="exactly-once",
    commit_interval=2,
    state_dir=directory,
    consumer_extra_config={"session.timeout.ms": 6000, "heartbeat.interval.ms": 500},
    # Each process has a new transactional id, so only the time-out ends the transaction of a killed one.
    producer_extra_config={"transaction.timeout.ms": 20000},
)
numbers = application.dataframe(application.topic("input"))
numbers.apply(number_by_count, stateful=True).to_topic(application.topic("output"))
application.run()
