"""Sends the same generated calls to nats-server and to our server, and compares the answers.

A comment that begins with "Differs" marks what is left out. The table in docs/coming-from-jetstream.md lists it.
"""

import math
import random
import re
from dataclasses import dataclass, field

import bad_input
import pytest
from comparison import Pair, describe, shown

SECOND = 10**9
HOUR = 3600 * SECOND
PAST, FUTURE = "2020-01-01T00:00:00Z", "2200-01-01T00:00:00Z"
STREAMS = ["A", "B"]
CONSUMERS = ["c", "d", "e"]
# These follow the name of a stream.
SUBJECTS = ["x", "y", "x.1", "x.2", "y.1"]
FILTERS = [*SUBJECTS, "*", ">", "x.*", "x.>", "*.1", "none"]
HEADERS = [("k", "v"), ("k", "w"), ("K", "two words"), ("empty", ""), ("url", "a:b"), ("letter", "ø")]
ACKS = [b"", b"+ACK", b"+ACK", b"-NAK", b"-NAK", f'-NAK {{"delay":{HOUR}}}'.encode(), b"+WPI", b"+TERM", b"+TERM why"]
FILTER_FIELDS = ["filter_subject", "filter_subjects"]
STEP_COUNT = 250


@dataclass
class Deliveries:
    """What the client knows about the deliveries of one consumer."""

    # By sequence, the last delivery at both servers.
    messages: dict = field(default_factory=dict)
    # The sequences that have got a NAK without a delay, and have not come again.
    returned: set = field(default_factory=set)
    has_redelivered: bool = False
    has_filtered: bool = False
    # Whether a message did not fit into the `max_bytes` of a pull.
    has_misfit: bool = False


class Session:
    def __init__(self, pair, seed):
        self.pair = pair
        self.random = random.Random(seed)
        self.streams = {}
        self.consumers = {}
        self.batch_count = 0
        # The streams that have had a limit on count or bytes, and those that were purged.
        self.limited, self.purged = set(), set()
        pair.leave_out = self.leave_out

    def leave_out(self, answer):
        if not isinstance(answer, dict):
            return
        for info in answer.get("consumers") or []:
            self.leave_out(info)
        if answer.get("total") == 0:
            answer.pop("limit")
        if "ack_floor" not in answer:
            return
        known = self.consumers.get((answer["stream_name"], answer["name"]), Deliveries())
        known.has_filtered |= bool(filters_of(answer["config"]))
        # Differs: `ack_floor` and `delivered.stream_seq`.
        has_passed = known.has_filtered or answer["stream_name"] in self.limited
        if known.has_filtered or known.has_redelivered or known.has_misfit or answer["stream_name"] in self.purged:
            del answer["ack_floor"]["consumer_seq"]
        if has_passed:
            del answer["ack_floor"]["stream_seq"]
        if has_passed or known.has_misfit:
            del answer["delivered"]["stream_seq"]

    def play(self):
        weights = {
            self.publish: 25,
            self.publish_batch: 4,
            self.create_stream: 2,
            self.update_stream: 3,
            self.purge: 2,
            self.delete_stream: 0.2,
            self.describe_streams: 6,
            self.get: 8,
            self.create_consumer: 7,
            self.update_consumer: 2,
            self.pause: 1,
            self.delete_consumer: 1,
            self.list_consumers: 2,
            self.pull: 18,
            self.ack: 18,
        }
        self.create_stream("A")
        for step in self.random.choices(list(weights), list(weights.values()), k=STEP_COUNT):
            step("A" if self.chance(0.85) else "B")

    def chance(self, probability):
        return self.random.random() < probability

    def one_of(self, *choices):
        return self.random.choice(choices)

    def some_of(self, probability, **fields):
        """Takes each field with this probability, and one of its values."""
        return {name: self.random.choice(values) for name, values in fields.items() if self.chance(probability)}

    def filter(self, stream):
        return f"{stream}.{self.one_of(*FILTERS)}"

    def state(self, stream):
        return self.pair.settled(f"STREAM.INFO.{stream}").get("state", {"first_seq": 0, "last_seq": 0})

    def sequence(self, stream):
        """A sequence in the stream, or just outside of it."""
        state = self.state(stream)
        return self.random.randint(max(state["first_seq"] - 2, 1), state["last_seq"] + 2)

    def stream_settings(self):
        return self.some_of(
            0.25,
            max_msgs=[-1, 0, 1, 5, 20],
            # Differs: a message above `max_bytes`.
            max_bytes=[-1, 0, 600, 2000],
            discard=["old", "new"],
            max_msg_size=[-1, 0, 100],
            max_age=[0, HOUR],
            duplicate_window=[0, HOUR // 2],
            description=["", "some words"],
            metadata=[{}, {"owner": "ada"}],
        ) | self.some_of(0.7, allow_direct=[True, True, False], allow_atomic=[True, True, True, False])

    def create_stream(self, stream):
        config = {"name": stream, "subjects": self.one_of([f"{stream}.>"], [f"{stream}.*", f"{stream}.*.*"])}
        config |= self.stream_settings() | self.some_of(0.1, max_consumers=[2], deny_purge=[True], deny_delete=[True])
        if stream in self.streams and self.chance(0.5):
            config = self.streams[stream]
        self.put_stream("CREATE", stream, config)

    def update_stream(self, stream):
        self.settle_consumers(stream)
        self.put_stream("UPDATE", stream, self.streams.get(stream, {"name": stream}) | self.stream_settings())

    def put_stream(self, verb, stream, config):
        if "error" not in self.pair.call(f"STREAM.{verb}.{stream}", config):
            self.streams[stream] = config
            if config.get("max_msgs", 0) > 0 or config.get("max_bytes", 0) > 0:
                self.limited.add(stream)

    def purge(self, stream):
        last = self.state(stream)["last_seq"]
        # Differs: a purge can move the next sequence, and postpones retries.
        if (stream in self.streams and not last) or any(known.returned for known in self.consumers.values()):
            return
        request = self.one_of(b"", {"seq": min(self.sequence(stream), last + 1)}, {"keep": self.random.randint(0, 6)})
        # After a purge of exactly one message, nats-server 2.15 goes on counting it for consumers with a filter.
        first = self.state(stream)["first_seq"]
        end = last + 1 if not request else request.get("seq") or last + 1 - request["keep"]
        if end == first + 1 and any(known.has_filtered for known in self.consumers.values()):
            return
        self.pair.call(f"STREAM.PURGE.{stream}", request)
        self.purged.add(stream)

    def delete_stream(self, stream):
        self.pair.call(f"STREAM.DELETE.{stream}")
        self.streams.pop(stream, None)
        self.limited.discard(stream)
        self.purged.discard(stream)
        self.consumers = {key: value for key, value in self.consumers.items() if key[0] != stream}
        self.create_stream(stream)

    def describe_streams(self, stream):
        self.pair.settled(f"STREAM.INFO.{stream}", self.some_of(0.7, subjects_filter=[">", self.filter(stream)]))
        request = self.some_of(0.3, subject=[self.filter(stream), "*.x", "other"], offset=[0, 1, 5])
        self.pair.settled(self.one_of("STREAM.NAMES", "STREAM.LIST"), request)

    def message(self, stream):
        payload = b"#" + self.random.randbytes(self.one_of(0, 3, 20, 120)) if self.chance(0.9) else b""
        headers = self.random.choices(HEADERS, k=self.one_of(0, 0, 1, 3))
        return f"{stream}.{self.one_of(*SUBJECTS)}", payload, headers

    def expectations(self, stream, subject):
        def near(sequence):
            return [str(max(sequence + self.one_of(0, 0, 0, 1, -1), 0))]

        def last_of(wanted):
            answer = self.pair.call(f"STREAM.MSG.GET.{stream}", {"last_by_subj": wanted})
            return answer.get("message", {"seq": 0})["seq"]

        # Differs: a repeated id with a wrong expected sequence.
        if self.chance(0.2):
            return [("Nats-Msg-Id", self.one_of(*"abcdefghijkl"))]
        # Differs: the error of a request that has several faults, such as a full stream and a wrong sequence.
        config = self.streams.get(stream, {})
        if config.get("discard") == "new" and config.get("max_bytes", 0) > 0:
            return []
        headers = self.some_of(0.05, **{"Nats-Expected-Stream": STREAMS})
        if self.chance(0.1):
            headers["Nats-Expected-Last-Sequence"] = near(self.state(stream)["last_seq"])[0]
        if self.chance(0.15):
            if self.chance(0.4):
                subject = headers["Nats-Expected-Last-Subject-Sequence-Subject"] = self.filter(stream)
            headers["Nats-Expected-Last-Subject-Sequence"] = near(last_of(subject))[0]
        return list(headers.items())

    def publish(self, stream):
        subject, payload, headers = self.message(stream)
        expectations = self.expectations(stream, subject)
        # Differs: the error of an oversized request that has another fault too.
        if len(header_block(headers + expectations) + payload) <= self.size_max(stream):
            headers += expectations
        self.pair.request(subject, payload, headers)

    def size_max(self, stream):
        return max(self.streams.get(stream, {}).get("max_msg_size", 0), 0) or math.inf

    def publish_batch(self, stream):
        # Differs: the error of an oversized request.
        if self.size_max(stream) < math.inf:
            return
        self.batch_count += 1
        count = self.random.randint(1, 4)
        for number in range(1, count + 1):
            subject, payload, headers = self.message(stream)
            # Differs: repeated ids in a batch, and expected sequences behind its first message.
            if number == 1:
                headers += [it for it in self.expectations(stream, subject) if "-Last-" in it[0]]
            if self.chance(0.2):
                headers.append(("Nats-Msg-Id", f"b{self.batch_count}.{number}"))
            place = number + self.chance(0.03)
            headers += [("Nats-Batch-Id", f"b{self.batch_count}"), ("Nats-Batch-Sequence", str(place))]
            # Differs: what a batch stores that ends with `eob`.
            if number == count:
                headers.append(("Nats-Batch-Commit", "1"))
            if self.pair.request(subject, payload, headers):
                return

    def get(self, stream):
        sequence, wanted = self.sequence(stream), self.filter(stream)
        requests = [{"seq": sequence}, {"last_by_subj": wanted}, {"next_by_subj": wanted}]
        request = self.one_of(*requests, {"seq": sequence, "next_by_subj": wanted})
        self.pair.call(f"STREAM.MSG.GET.{stream}", request)
        self.pair.call(f"DIRECT.GET.{stream}", request)
        if self.chance(0.3):
            self.pair.call(f"DIRECT.GET.{stream}.{stream}.{self.one_of(*SUBJECTS)}")

    def consumer_settings(self, stream):
        settings = self.some_of(0.2, max_deliver=[-1, 1, 2, 3], max_ack_pending=[1, 3, 10], description=["words"])
        settings |= self.some_of(0.08, headers_only=[True], max_batch=[3], max_bytes=[500], metadata=[{"a": "b"}])
        filters = {"filter_subjects": [self.filter(stream), self.filter(stream)]}
        return settings | self.one_of({}, {}, {}, {"filter_subject": self.filter(stream)}, filters)

    def create_consumer(self, stream):
        name = self.one_of(*CONSUMERS)
        config = {self.one_of("durable_name", "durable_name", "name"): name, "inactive_threshold": HOUR}
        config |= {"ack_policy": self.one_of("explicit", "explicit", "explicit", "all", "none"), "ack_wait": HOUR}
        first = min(self.sequence(stream), self.state(stream)["last_seq"] + 1)
        config |= self.consumer_settings(stream) | self.one_of(
            {},
            {"deliver_policy": "all"},
            {"deliver_policy": "last"},
            {"deliver_policy": "new"},
            {"deliver_policy": "by_start_sequence", "opt_start_seq": first},
            {"deliver_policy": "by_start_time", "opt_start_time": self.one_of(PAST, FUTURE)},
        )
        self.put_consumer(stream, name, config, self.one_of("", "create", "create"))

    def update_consumer(self, stream):
        name = self.consumer(stream)
        config = self.info(stream, name).get("config", {"durable_name": name})
        settings = self.consumer_settings(stream)
        if filters_of(settings) or self.chance(0.2):
            config = without(config, FILTER_FIELDS)
        self.put_consumer(stream, name, config | settings, self.one_of("", "update"))

    def kept_fields(self, stream, info):
        """The fields that an update of this consumer must keep now."""
        # Differs: an update can make a consumer durable.
        fields = ["durable_name", "name"]
        # Differs: what a new filter does to retries, and to the messages that were passed.
        known = self.consumers[stream, info["name"]]
        has_passed = filters_of(info["config"]) and self.state(stream)["messages"]
        if info["num_ack_pending"] or known.has_misfit or has_passed:
            fields += FILTER_FIELDS
        # Differs: when a message ends that has had its last delivery.
        return [*fields, "max_deliver"] if info["num_ack_pending"] else fields

    def put_consumer(self, stream, name, config, action):
        if "config" in (info := self.info(stream, name)):
            kept = self.kept_fields(stream, info)
            config = without(config, kept) | {key: info["config"][key] for key in kept if key in info["config"]}
        call = f"CONSUMER.CREATE.{stream}.{name}"
        if "durable_name" in config and self.chance(0.2):
            call = f"CONSUMER.DURABLE.CREATE.{stream}.{name}"
        elif "filter_subject" in config and self.chance(0.5):
            call += "." + config["filter_subject"]
        request = {"stream_name": stream, "config": config, "action": action}
        if "error" not in self.pair.call(call, request):
            self.consumers.setdefault((stream, name), Deliveries())
            self.info(stream, name)

    def consumer(self, stream):
        """Mostly a consumer that exists."""
        names = [name for its_stream, name in self.consumers if its_stream == stream]
        return self.random.choice(names if names and self.chance(0.95) else CONSUMERS)

    def info(self, stream, name):
        return self.pair.settled(f"CONSUMER.INFO.{stream}.{name}")

    def settle_consumers(self, stream):
        for its_stream, name in self.consumers:
            if its_stream == stream:
                self.info(stream, name)

    def pause(self, stream):
        request = self.one_of(b"", {}, {"pause_until": PAST}, {"pause_until": FUTURE})
        self.pair.call(f"CONSUMER.PAUSE.{stream}.{self.consumer(stream)}", request)

    def delete_consumer(self, stream):
        name = self.consumer(stream)
        self.pair.call(f"CONSUMER.DELETE.{stream}.{name}")
        self.consumers.pop((stream, name), None)

    def list_consumers(self, stream):
        self.pair.settled(f"CONSUMER.{self.one_of('NAMES', 'LIST')}.{stream}", self.some_of(0.3, offset=[0, 1, 5]))

    def pull(self, stream):
        name = self.consumer(stream)
        info = self.info(stream, name)
        known = self.consumers.get((stream, name), Deliveries())
        request = {"batch": self.one_of(1, 1, 2, 5), "no_wait": True} | self.some_of(0.2, max_bytes=[1, 150, 400, 900])
        # Differs: the order of retries. In nats-server, one that does not fit goes behind the others.
        if len(known.returned) > 1:
            request.pop("max_bytes", None)
        # In nats-server, a pull with `no_wait` waits for ever at a consumer that may not deliver what it has.
        room = info.get("config", {}).get("max_ack_pending", 1000) - info.get("num_ack_pending", 0)
        if info.get("paused") or room <= 0:
            if known.returned and not info.get("paused"):
                return
            request |= {"no_wait": False, "expires": SECOND // 50}
        else:
            request["batch"] = min(request["batch"], room)
        subject = f"$JS.API.CONSUMER.MSG.NEXT.{stream}.{name}"
        theirs, ours = (answers_to_pull(client, subject, request) for client in self.pair)
        self.pair.compare(
            describe(subject, request), *([shown_for(known, it) for it in side] for side in (theirs, ours))
        )
        known.has_misfit |= theirs[-1].status == "409 Message Size Exceeds MaxBytes"
        for one, other in zip(theirs, ours, strict=True):
            if one.reply and info["config"]["ack_policy"] != "none":
                numbers = one.numbers()
                known.messages[numbers["stream_seq"]] = (one, other)
                known.returned.discard(numbers["stream_seq"])
                known.has_redelivered |= numbers["deliveries"] > 1
        self.pair.history[-1] += f" gives {[message.status or message.numbers()['stream_seq'] for message in theirs]}"

    def ack(self, stream):
        name = self.consumer(stream)
        known = self.consumers.get((stream, name))
        if not known or not known.messages:
            return
        attempts_max = self.info(stream, name)["config"]["max_deliver"]
        sequence, ack = self.random.choice(list(known.messages)), self.one_of(*ACKS)
        # Differs: the order of retries, and when a message ends that has had its last delivery.
        is_last = 0 < attempts_max <= known.messages[sequence][0].numbers()["deliveries"]
        if ack.startswith(b"-NAK") and (is_last or any(sequence < other for other in known.returned)):
            return
        # Some messages get a second ack.
        messages = known.messages[sequence] if self.chance(0.2) else known.messages.pop(sequence)
        self.pair.history.append(f"{ack!r} for {sequence} of {stream}.{name}")
        answers = [shown(client.request(it.reply, ack)) for client, it in zip(self.pair, messages, strict=True)]
        self.pair.compare("its confirmation", *answers)
        if ack == b"-NAK":
            known.returned.add(sequence)
        self.info(stream, name)


def filters_of(config):
    return config.get("filter_subject") or config.get("filter_subjects")


def without(config, names):
    return {name: value for name, value in config.items() if name not in names}


def header_block(headers):
    lines = "".join(f"{name}: {value}\r\n" for name, value in headers)
    return f"NATS/1.0\r\n{lines}\r\n".encode() if lines else b""


def shown_for(known, message):
    result = shown(message)
    # Differs: counts after a message that did not fit into a pull.
    if known.has_misfit and message.reply and result["numbers"]["deliveries"] > 1:
        del result["numbers"]["pending"]
    return result


def answers_to_pull(client, subject, request):
    inbox = client.ask(subject, request)
    messages = []
    bytes_left = request.get("max_bytes", 2**60)
    while len(messages) < request["batch"] and bytes_left > 0:
        messages.append(message := client.next(inbox))
        if message.status:
            break
        bytes_left -= len((message.subject + message.reply).encode() + header_block(message.headers) + message.payload)
    # A full batch that leaves bytes over gets a status too.
    if not messages[-1].status and "max_bytes" in request and bytes_left > 0:
        messages.append(client.next(inbox))
    client.unsubscribe(inbox)
    return messages


def delete_streams(pair):
    for client in pair:
        for stream in client.call("STREAM.NAMES")["streams"] or []:
            client.call(f"STREAM.DELETE.{stream}")
    pair.history.clear()


@pytest.fixture
def pair(nats_server, server, connect):
    pair = Pair(connect(nats_server), connect(server.nats))
    yield pair
    delete_streams(pair)


@pytest.mark.parametrize("first_seed", range(4))
def test_generated_calls_get_the_same_answers(pair, full, first_seed):
    for seed in range(first_seed, 400 if full else 8, 4):
        pair.history.append(f"the seed is {seed}")
        Session(pair, seed).play()
        delete_streams(pair)


def reset(pair):
    delete_streams(pair)
    for client in pair:
        client.call("STREAM.CREATE.A", {"name": "A", "subjects": ["A.>"], "allow_direct": True, "allow_atomic": True})
        for subject in ["A.x", "A.y", "A.x"]:
            client.request(subject, "#")
        client.call("CONSUMER.CREATE.A.c", bad_input.consumer({"durable_name": "c"}))


def test_the_headers_subject_and_reply_come_back_unchanged_and_count_8_bytes_more(pair):
    """Differs: their bytes. So the generated calls do not have these headers."""
    reset(pair)
    pair.request("A.x", "#", [("subject", "s"), ("reply", "r")])
    theirs, ours = (client.call("STREAM.INFO.A")["state"]["bytes"] for client in pair)
    assert ours == theirs + 2 * 8
    pair.request("A.x", "#", [("reply", "r"), ("Escaped-reply", "e")])
    for sequence in [4, 5]:
        pair.call("STREAM.MSG.GET.A", {"seq": sequence})
        pair.call("DIRECT.GET.A", {"seq": sequence})


@pytest.mark.parametrize("kind", bad_input.REQUESTS)
def test_bad_input_gets_the_same_answers(pair, kind):
    failures = []
    is_changed = True
    for request in bad_input.REQUESTS[kind]:
        if is_changed:
            reset(pair)
        try:
            answer = pair.request(*request)
            is_changed = "error" not in answer and not re.search(r"INFO|GET|NAMES|LIST", request[0])
        except AssertionError as failure:
            failures.append(str(failure))
            is_changed = True
        pair.history.clear()
    assert not failures, "\n\n".join(failures)


def test_other_malformed_requests_get_an_answer_and_do_no_harm(pair):
    """Differs: these may get another error than in nats-server, or none."""
    for request in bad_input.ANSWERS_MAY_DIFFER:
        if "error" in pair.ours.try_call("CONSUMER.INFO.A.c"):
            reset(pair)
        pair.ours.request(*request)
    reset(pair)
    pair.call("CONSUMER.INFO.A.c")
