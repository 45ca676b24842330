"""A server that enforces rules, and clients over stubs that grpcio generates from the files in `proto`."""

import json
import queue
from base64 import b64encode

import grpc
import pytest
import scramp
from python_liftbridge import api_pb2 as api
from python_liftbridge.api_pb2_grpc import APIStub

from server import DEADLINE, Server, wait_until

access, services = grpc.protos_and_services("liftbridge/v1/access.proto")

ENFORCING = {
    "auth.required": "true",
    "auth.superusers": "user:root,cert:ops",
    "auth.bootstrap.user": "root:root-secret",
}
ITERATIONS = 4096
WRONG_PASSWORD = "the name or the password is wrong"


def basic(name, password=None):
    """A value for `authorization`. The right password of each user is its name and `-secret`."""
    return "Basic " + b64encode(f"{name}:{f'{name}-secret' if password is None else password}".encode()).decode()


def refusal(call, *arguments):
    """The name of the code and the text with which a call fails."""
    with pytest.raises(grpc.RpcError) as raised:
        call(*arguments)
    return f"{raised.value.code().name}: {raised.value.details()}"


class Authorization(grpc.UnaryUnaryClientInterceptor, grpc.UnaryStreamClientInterceptor):
    """Adds `authorization` and a deadline to each call."""

    def __init__(self, value):
        self.metadata = [("authorization", value)]

    def intercept_unary_unary(self, proceed, details, request):
        return proceed(details._replace(metadata=self.metadata, timeout=DEADLINE), request)

    intercept_unary_stream = intercept_unary_unary


class Client:
    """The stubs of a client with the same credentials in each call."""

    def __init__(self, channel, authorization):
        channel = grpc.intercept_channel(channel, Authorization(authorization))
        self.api, self.auth, self.access = APIStub(channel), services.AuthStub(channel), services.AccessStub(channel)

    def who(self):
        return self.auth.WhoAmI(access.WhoAmIRequest())

    def publish(self, stream="orders"):
        """Returns the offset."""
        return self.api.Publish(api.PublishRequest(stream=stream, value=b"value", ackPolicy=api.ALL)).ack.offset

    def subscribe(self, stream="orders"):
        """The messages of a subscription that has begun."""
        messages = self.api.Subscribe(api.SubscribeRequest(stream=stream, startPosition=api.EARLIEST))
        next(messages)
        return messages


class GuardedServer(Server):
    """`tls` is `None`, `server` or `mutual`. `settings` has the keys of the manual, and replaces `base`'s."""

    def __init__(self, directory, certificates, settings, tls=None, base=ENFORCING):
        settings = base | settings
        if tls:
            settings |= {"tls.cert": certificates / "server.pem", "tls.key": certificates / "server.key"}
        if tls == "mutual":
            settings |= {"tls.client.auth.enabled": "true", "tls.client.auth.ca": certificates / "ca.pem"}
        super().__init__(directory, settings)
        self.port = self.ports[0].getsockname()[1]
        self.certificates, self.tls, self.channels = certificates, tls, []

    def close(self):
        for channel in self.channels:
            channel.close()
        super().close()

    def channel(self):
        """A new connection. Channels would otherwise share one, and its wait after a restart."""
        options = [("grpc.use_local_subchannel_pool", 1), ("grpc.enable_http_proxy", 0)]
        if self.tls:
            files = ["ca.pem", "ops.key", "ops.pem"] if self.tls == "mutual" else ["ca.pem"]
            credentials = grpc.ssl_channel_credentials(*((self.certificates / name).read_bytes() for name in files))
            self.channels.append(grpc.secure_channel(self.grpc, credentials, options))
        else:
            self.channels.append(grpc.insecure_channel(self.grpc, options))
        return self.channels[-1]

    def client(self, authorization):
        return Client(self.channel(), authorization)

    def root(self):
        return self.client(basic("root"))

    def create(self, stream):
        self.root().api.CreateStream(api.CreateStreamRequest(name=stream, subject=stream))

    def allow(self, actions, **rule):
        """Adds a rule, as in `allow("read", name="ada", stream={"name": "orders"})`."""
        self.root().access.AddPolicy(access.ChangePolicy(policies=[dict(actions=actions.split(","), **rule)]))

    def limit(self, user, name, value):
        self.root().access.PutQuota(access.Quota(holder={"user": user}, limits=[{"name": name, "value": value}]))

    def add_user(self, name):
        """scramp derives the verifiers, so the server's own derivation must agree with it."""
        verifiers = []
        for mechanism in ["SCRAM-SHA-256", "SCRAM-SHA-512"]:
            parts = scramp.ScramMechanism(mechanism).make_auth_info(f"{name}-secret", ITERATIONS)
            salt, stored_key, server_key = (b64encode(part).decode() for part in parts[:3])
            verifiers.append(f"{mechanism}${ITERATIONS}:{salt}${stored_key}:{server_key}")
        self.root().access.PutUser(access.PutUserRequest(name=name, verifiers=" ".join(verifiers)))

    def scram(self, mechanism, name, password, binding=None):
        """Logs in with scramp, which also checks the server's signature. Returns a value for `authorization`."""
        client, requests = scramp.ScramClient([mechanism], name, password, binding), queue.SimpleQueue()
        answers = services.AuthStub(self.channel()).Authenticate(iter(requests.get, None), timeout=DEADLINE)
        try:
            requests.put(access.SaslMessage(mechanism=mechanism, data=client.get_client_first().encode()))
            client.set_server_first(next(answers).data.decode())
            requests.put(access.SaslMessage(data=client.get_client_final().encode()))
            last = next(answers)
        finally:
            requests.put(None)
        client.set_server_final(last.data.decode())
        return f"Bearer {last.token}"

    def audit(self):
        """The complete records in the audit files."""
        files = sorted((self.directory / "data/audit").glob("*.jsonl"))
        return [json.loads(line) for file in files for line in file.read_bytes().split(b"\n")[:-1]]

    def audited(self, **fields):
        """Waits for a record with these fields."""
        matching = lambda: [record for record in self.audit() if fields.items() <= record.items()]  # noqa: E731
        return wait_until(matching, f"an audit record with {fields}")[0]
