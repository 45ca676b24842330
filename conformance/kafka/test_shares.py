"""One client cannot take the memory of all groups. Clients without a name are told apart by their address."""

import zlib
from contextlib import closing
from itertools import count

import httpx
import pytest
from raw_requests import Connection
from server import wait_until

GROUP_MAX_SIZE_REACHED = 81
WARNING = "the address 127.0.0.1 is at the end of its share of the memory for Kafka's groups"


def groups_of_partition_0():
    return (name for name in (f"g{number}" for number in count()) if zlib.crc32(name.encode()) % 8 == 0)


def coordinator_of(cluster, group):
    def find():
        with closing(Connection(next(iter(cluster)).address)) as connection:
            port = connection.call("FindCoordinator", 1, key=group, key_type=0).port
        return next((server for server in cluster if server.address.endswith(f":{port}")), None)

    wait_until(find, "a coordinator")
    return find()


def join(server, group, metadata_bytes, source="127.0.0.1", stores=False):
    """Returns the code. With `stores`, the rebalance is completed, which writes the group to the log."""
    protocols = [{"name": "range", "metadata": bytes(metadata_bytes)}]
    member = {"group_id": group, "group_instance_id": "a", "protocol_type": "test"}
    timeouts = {"session_timeout_ms": 600_000, "rebalance_timeout_ms": 600_000}
    with closing(Connection(server.address, source)) as connection:
        joined = connection.call("JoinGroup", 5, member_id="", protocols=protocols, **member, **timeouts)
        if stores and not joined.error_code:
            known = {"generation_id": joined.generation_id, "member_id": joined.member_id}
            return connection.call("SyncGroup", 3, assignments=[], **member, **known).error_code
        return joined.error_code


@pytest.mark.parametrize("fails_over", [False, pytest.param(True, marks=pytest.mark.full)])
def test_a_client_at_the_end_of_its_share_shows_at_every_server_and_others_go_on(cluster, fails_over):
    groups = groups_of_partition_0()
    server = coordinator_of(cluster, next(groups))
    others = [other for other in cluster if other is not server]
    wait_until(lambda: join(server, next(groups), 2_000_000) == GROUP_MAX_SIZE_REACHED, "the refusal of a large group")

    codes = [join(server, next(groups), 1_000_000, stores=fails_over) for _ in range(69)]

    assert codes == [0] * 67 + [GROUP_MAX_SIZE_REACHED] * 2
    if fails_over:
        server.kill()
        wait_until(lambda: any(join(it, next(groups), 1) == 0 for it in others), "the next coordinator")
        server = coordinator_of(others, next(groups))
        assert join(server, next(groups), 1_000_000) == GROUP_MAX_SIZE_REACHED
    else:
        health = others[0].shown("cluster", "health")
        assert health["health"] == "healthy" and WARNING in " ".join(health["warnings"])
        assert any(WARNING in it["text"] for it in httpx.get(f"{others[1].url}/v1/attention").json()["items"])
    assert join(server, next(groups), 1_000_000, source="127.0.0.2") == 0
    metrics = httpx.get(f"{server.url}/metrics").text
    assert 'liftbridge_table_full{table="kafka_groups",owner="address:127.0.0.1"} 1' in metrics
    assert server.log.read_text().count("is refused more of the memory for Kafka's groups") == 1
