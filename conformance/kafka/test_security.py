"""TLS, SASL and ACLs."""

import time
from contextlib import closing

import kafka
import pytest
from confluent_kafka import KafkaException, Producer, ShareConsumer, TopicPartition
from confluent_kafka.admin import AclBinding, AclBindingFilter, ConfigResource

from brokers import tool, write_properties
from certificates import write_certificates
from clients import Admin, code_of, commit, config, consumer, produce, result, values
from server import DEADLINE, run, wait_until


@pytest.fixture
def server(start_server, tmp_path):
    """It enforces rules. `ada` may read and write `orders`."""
    write_certificates(tmp_path, ["server"])
    tls = {"tls.cert": tmp_path / "server.pem", "tls.key": tmp_path / "server.key"}
    access = {"auth.required": "true", "auth.superusers": "user:root", "auth.bootstrap.user": "root:root-secret"}
    server = start_server(tls | access)
    server.authority = str(tmp_path / "ca.pem")
    local(server, "users", "add", "ada", input=b"ada-secret")
    local(server, "acl", "add", "ada", "--allow", "read,write", "--stream", "orders")
    local(server, "acl", "add", "ada", "--allow", "read", "--group", "readers")
    for stream in ["orders", "secret"]:
        local(server, "streams", "create", stream)
    return server


def local(server, *arguments, **options):
    return run(server.programs / "liftbridge-admin", "--local", server.directory / "data", *arguments, **options)


def login(server, user="ada", mechanism="SCRAM-SHA-256", password=None):
    tls = {"security_protocol": "SASL_SSL", "ssl_ca_location": server.authority}
    return tls | {"sasl_mechanism": mechanism, "sasl_username": user, "sasl_password": password or f"{user}-secret"}


def first_error(server, **options):
    errors = []
    producer = Producer(config(server, **options) | {"error_cb": errors.append})
    producer.produce("orders", b"refused")
    wait_until(lambda: producer.poll(0) and errors, "an error")
    return errors[0]


@pytest.mark.parametrize("mechanism", ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"])
def test_only_the_right_password_logs_in(server, mechanism):
    produce(server, "orders", ["v"], enable_idempotence=True, **login(server, mechanism=mechanism))
    options = {"security_protocol": "SASL_SSL", "ssl_cafile": server.authority, "sasl_mechanism": mechanism}
    options |= {"sasl_plain_username": "ada", "sasl_plain_password": "ada-secret", "ssl_check_hostname": False}
    with closing(kafka.KafkaProducer(bootstrap_servers=server.address, **options)) as producer:
        assert producer.send("orders", b"v").get(DEADLINE).offset == 1
    wrong = first_error(server, **login(server, mechanism=mechanism, password="wrong"))
    assert wrong.name() == "_AUTHENTICATION" and "the name or the password is wrong" in wrong.str()


def test_a_token_logs_in(server):
    command = [server.programs / "liftbridge-admin", "-a", server.grpc, "--tls-ca", server.authority, "-u", "ada"]
    token = run(*command, "login", env={"LIFTBRIDGE_PASSWORD": "ada-secret"}).decode().strip()
    options = {"security_protocol": "SASL_SSL", "ssl_ca_location": server.authority, "sasl_mechanism": "OAUTHBEARER"}
    producer = Producer(config(server, **options) | {"oauth_cb": lambda _: (token, time.time() + 600)})
    producer.produce("orders", b"v")
    assert producer.flush(DEADLINE) == 0
    assert values(server, "orders", **login(server)) == [b"v"]


def test_a_client_without_a_login_gets_nothing(server):
    producer = Producer(config(server, security_protocol="SSL", ssl_ca_location=server.authority))
    producer.produce("orders", b"refused")
    wait_until(lambda: "a Kafka connection is closed" in server.log.read_text(), "a line in the log")
    assert values(server, "orders", **login(server)) == []


def test_rules_decide_about_topics_and_groups(server):
    ada = login(server)
    assert list(Admin(server, **ada).list_topics(timeout=DEADLINE).topics) == ["orders"]
    for topic in ["secret", "missing"]:
        assert code_of(lambda: produce(server, topic, ["v"], **ada)) == "TOPIC_AUTHORIZATION_FAILED"
        assert code_of(lambda: Admin(server, **ada).configs(topic)) == "TOPIC_AUTHORIZATION_FAILED"
    local(server, "acl", "add", "ada", "--allow", "write", "--stream", "secret")
    assert code_of(lambda: values(server, "secret", **ada)) == "TOPIC_AUTHORIZATION_FAILED"
    assert code_of(lambda: Admin(server, **ada).create("new")) == "TOPIC_AUTHORIZATION_FAILED"
    with closing(consumer(server, "billing", **ada)) as member:
        member.subscribe(["orders"])
        assert member.poll(DEADLINE).error().name() == "GROUP_AUTHORIZATION_FAILED"
    local(server, "acl", "add", "ada", "--allow", "read", "--group", "billing")
    commit(server, "billing", "orders", 0, **ada)


def test_a_share_consumer_adds_no_topic_to_a_queue_that_it_may_not_read(server):
    local(server, "queues", "create", "readers", "--streams", "secret", "--dead-letter", "drop")

    def refusal(member):
        try:
            return next((it.error() for it in member.poll(0.1)), None)
        except KafkaException as error:
            return error.args[0]

    with ShareConsumer(config(server, group_id="readers", **login(server))) as member:
        member.subscribe(["orders"])
        assert wait_until(lambda: refusal(member), "a refusal").name() == "TOPIC_AUTHORIZATION_FAILED"
    assert b"orders" not in local(server, "queues", "list")


def test_an_acl_is_a_rule(server):
    ada, root = Admin(server, **login(server)), Admin(server, **login(server, "root"))
    fields = ("topic", "sec", "prefixed", "User:ada", "*", "write", "allow")
    assert code_of(lambda: result(ada.create_acls([AclBinding(*fields)]))) == "CLUSTER_AUTHORIZATION_FAILED"
    result(root.create_acls([AclBinding(*fields)]))
    assert b"sec*" in local(server, "acl", "list")
    produce(server, "secret", ["v"], **login(server))
    matching = AclBindingFilter("topic", "secret", "match", None, None, "any", "any")
    assert root.describe_acls(matching).result(DEADLINE) == [AclBinding(*fields)]
    assert result(root.delete_acls([AclBindingFilter(*fields)])) == [AclBinding(*fields)]
    assert code_of(lambda: produce(server, "secret", ["v"], **login(server))) == "TOPIC_AUTHORIZATION_FAILED"


def test_a_denied_operation_is_denied_whole(server):
    ada, root = Admin(server, **login(server)), Admin(server, **login(server, "root"))
    produce(server, "orders", ["v"], **login(server))
    for operation, permission in [("all", "allow"), ("delete", "deny")]:
        result(root.create_acls([AclBinding("topic", "orders", "literal", "User:ada", "*", operation, permission)]))
    cut = [TopicPartition("orders", 0, 1)]
    assert code_of(lambda: result(ada.delete_records(cut))) == "TOPIC_AUTHORIZATION_FAILED"
    broker = ConfigResource("broker", "1")
    assert code_of(lambda: result(ada.describe_configs([broker]))) == "CLUSTER_AUTHORIZATION_FAILED"


def test_java_and_kcat_log_in(server, tmp_path):
    module = 'org.apache.kafka.common.security.scram.ScramLoginModule required username="ada" password="ada-secret";'
    properties = {"security.protocol": "SASL_SSL", "sasl.mechanism": "SCRAM-SHA-512", "sasl.jaas.config": module}
    properties |= {"ssl.truststore.type": "PEM", "ssl.truststore.location": server.authority}
    file = write_properties(tmp_path / "java.properties", properties)
    assert tool("TopicCommand", server, "--list", "--command-config", file) == "orders\n"
    for mechanism in ["PLAIN", "SCRAM-SHA-256"]:
        file = write_properties(tmp_path / "kcat.properties", config(server, **login(server, mechanism=mechanism)))
        assert b'topic "orders"' in run("kcat", "-F", file, "-L")


def test_the_bridge_logs_in(server, start_server, tmp_path):
    source = start_server()
    produce(source, "copied", ["v"])
    file = write_properties(tmp_path / "target.properties", config(server, **login(server, "root")))
    command = [server.programs / "liftbridge-admin", "bridge", "--from", source.address, "--to", server.address]
    run(*command, "--to-config", file, "--topics", "copied", "--once")
    assert values(server, "copied", **login(server, "root")) == [b"v"]
