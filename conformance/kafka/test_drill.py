"""The failover drill: an application keeps running while an operator follows docs/federation.md.

It has no mark `full`, because the full tier of CI runs the tests without one.
"""

import statistics
import time
from contextlib import closing

from certificates import write_certificates
from clients import commit, consumer
from confluent_kafka import TopicPartition
from drill import invoices
from drill.application import LIBRARIES, PARTITIONS
from drill.clusters import Front, Site
from drill.runbook import Runbook, steps_under
from drill.shop import Shop, orders_in, repeated, results_in, wait_for_none
from server import wait_until

SWITCHES = 10


def let_the_link_in(site, other):
    site.admin("users", "add", "link", input=b"link-secret")
    allow = ["acl", "add", "link", "--allow"]
    site.admin(*allow, "Subscribe,FetchCursor,AlterStream,Publish", "--stream", "orders*", "--stream", "__schemas")
    site.admin(*allow, "DescribeConsumerGroups", "--group", "orders*")
    site.admin(*allow, "ViewAccess", "--cluster")
    # This is the owner of copied queues.
    site.admin("acl", "add", f"link:{other.name}", "--allow", "read,write", "--stream", "orders*")


def install_the_application(site):
    site.admin("users", "add", "shop", input=b"shop-secret")
    site.admin("acl", "add", "shop", "--allow", "read,write", "--stream", "orders*")
    site.admin("acl", "add", "shop", "--allow", "read", "--group", "orders*")
    create = ["streams", "create", "--replication-factor", "3"]
    for stream in ["orders", "orders.results"]:
        site.admin(*create, stream, "--partitions", str(PARTITIONS))
    site.admin(*create, invoices.STREAM, "--schema-check", "full")
    # `links rules` copies the rules only of groups that have a position.
    commit(site, invoices.GROUP, invoices.STREAM, 0)
    starts = [TopicPartition("orders", partition, 0) for partition in range(PARTITIONS)]
    for library in LIBRARIES:
        site.admin("queues", "create", f"orders-{library}-queue", "--streams", "orders")
        # So the members can keep their default of `auto.offset.reset`, with which a lost position is a skip.
        for role in ["classic", "consumer", "job"]:
            with closing(consumer(site, f"orders-{library}-{role}")) as member:
                member.commit(offsets=starts, asynchronous=False)


def wait_until_copying(site):
    def others():
        return [str(row) for row in site.shown("links", "status") if row["state"] not in ["connected", "copying"]]

    wait_for_none(others)


def prepare(eu, us):
    runbook = Runbook(eu=eu, us=us)
    linking, copying_rules, rehearsal = steps_under("Prepare")
    runbook.follow(linking)
    [user] = [it for it in eu.admin("users", "export", "--verifiers").splitlines() if it.startswith("shop:")]
    us.admin("users", "add", "--verifiers", "-", input=user.encode())
    runbook.follow(copying_rules)
    wait_until_copying(us)
    runbook.follow(rehearsal)


def move_the_clients(shop, front, site):
    front.lead_to(site)
    shop.invoices.exchange_one()
    shop.wait_for_progress()


def switch(shop, front, source, mirror):
    """Returns the seconds until each client works again."""
    began = time.monotonic()
    [switching] = steps_under("Switch: the source is alive")
    Runbook(eu=source, us=mirror).follow(switching)
    move_the_clients(shop, front, mirror)
    return time.monotonic() - began


def check_the_copy(source, mirror):
    wait_until(lambda: orders_in(mirror) == orders_in(source), "the same orders in both clusters")
    wait_until(lambda: results_in(mirror) == results_in(source), "the same results in both clusters")


def check_that_all_is_exact(shop, site):
    log = orders_in(site)
    assert log == sorted(shop.acknowledged())
    for producer in shop.clients("producer"):
        assert sorted(producer.values()) == sorted(producer.sent)
        for partition in range(PARTITIONS):
            stored = [it.value for it in sorted(producer.records) if it.partition == partition]
            assert stored == producer.sent[partition::PARTITIONS], producer.name
    shop.check_readers(log, may_repeat=set())
    shop.check_results(site, log, may_repeat=set())
    shop.check_invoices(site)


def wait_for_idle_positions(mirror):
    """Waits until the mirror knows that all work is done, so that a takeover has no excuse to repeat any of it."""

    def behind():
        lags = {}
        for library in LIBRARIES:
            queue = f"orders-{library}-queue"
            lags[queue] = [it["backlog"] for it in mirror.shown("queues", "describe", queue)["partitions"]]
            for role in ["classic", "consumer", "job"]:
                group = f"orders-{library}-{role}"
                lags[group] = [it["lag"] for it in mirror.shown("groups", "lag", group, "--kafka")]
        return [f"{name} lags by {lag}" for name, lag in lags.items() if lag != [0] * PARTITIONS]

    wait_for_none(behind)


def take_over_and_go_back(shop, front, eu, us):
    runbook = Runbook(eu=eu, us=us)
    wait_for_idle_positions(us)
    done_before = shop.sent()
    shop.resume()
    shop.wait_for_progress()
    eu.cut_off()
    # Now each producer gets strays in each partition, and each reader gets ahead of the mirror.
    shop.wait_for_progress()
    eu.kill()
    recent = shop.sent() - done_before

    [taking_over] = steps_under("Take over: the source is gone")
    runbook.follow(taking_over)
    move_the_clients(shop, front, us)
    shop.pause()
    log = orders_in(us)
    strays = {it.value for it in shop.acknowledged() - set(log)}
    assert len(strays) >= len(LIBRARIES) * PARTITIONS
    assert strays <= recent
    assert sorted(it.value for it in log) == sorted(shop.sent() - strays)
    shop.check_readers(log, may_repeat=recent)
    shop.check_results(us, log, may_repeat=recent)
    shop.resume()

    eu.come_back()
    looking, returning_strays, switching_back = steps_under("The way back")
    wait_until_copying(eu)
    wait_until(lambda: set(log) <= set(orders_in(eu)), "the first orders after the takeover")
    runbook.follow(looking + returning_strays)
    # The runbook leaves this decision to the operator. The jobs make these results again.
    eu.admin("links", "strays", "orders.results", "--discard", "--yes")
    runbook.follow(switching_back)
    move_the_clients(shop, front, eu)
    shop.pause()
    log = orders_in(eu)
    assert {it.value for it in log} == shop.sent()
    assert not repeated(it.value for it in log)
    shop.check_readers(log, may_repeat=recent - strays)
    shop.check_results(eu, log, may_repeat=recent - strays)
    shop.check_invoices(eu)


def test_running_clients_pass_ten_switches_a_takeover_and_the_way_back(new_server, cleanup, tmp_path, record_property):
    write_certificates(tmp_path, ["server"])
    front = Front(cleanup)
    eu = Site(cleanup, "eu", new_server, front, tmp_path)
    us = Site(cleanup, "us", new_server, front, tmp_path)
    eu.found()
    us.found()
    let_the_link_in(eu, other=us)
    let_the_link_in(us, other=eu)
    install_the_application(eu)
    front.lead_to(eu)
    shop = Shop(cleanup, tmp_path, front)
    shop.invoices.exchange_one()
    shop.wait_for_progress()
    prepare(eu, us)

    seconds = []
    for _ in range(SWITCHES // 2):
        seconds.append(switch(shop, front, source=eu, mirror=us))
        seconds.append(switch(shop, front, source=us, mirror=eu))
    record_property("a switch, until all clients work again", f"median {statistics.median(seconds):.1f} s")
    shop.pause()
    check_that_all_is_exact(shop, eu)
    check_the_copy(eu, us)

    take_over_and_go_back(shop, front, eu, us)
    check_the_copy(eu, us)
    record_property("orders in the drill", len(shop.sent()))
