"""A failover that is called off: the clients have moved to the mirror, and return to a source that knows of nothing."""

import pytest
from certificates import write_certificates
from clients import produce
from drill.application import PARTITIONS
from drill.clusters import Front, Site
from drill.shop import Shop, orders_in, wait_for_none
from test_drill import install_the_application, let_the_link_in, prepare


@pytest.mark.full
def test_consumers_of_three_libraries_find_their_leaders_there_and_back(new_server, cleanup, tmp_path):
    write_certificates(tmp_path, ["server"])
    front = Front(cleanup)
    eu = Site(cleanup, "eu", new_server, front, tmp_path)
    us = Site(cleanup, "us", new_server, front, tmp_path)
    for site in [eu, us]:
        site.found()
    let_the_link_in(eu, us)
    let_the_link_in(us, eu)
    install_the_application(eu)
    front.lead_to(eu)
    shop = Shop(cleanup, tmp_path, front)
    shop.invoices.exchange_one()
    shop.wait_for_progress()
    prepare(eu, us)
    shop.pause()

    def check_consumers():
        produce(eu, "orders", [{"value": "direct", "partition": it} for it in range(PARTITIONS)])
        log = orders_in(eu)
        wait_for_none(lambda: [it.name for it in shop.clients("assign") if sorted(it.records) != log])

    for site in [us, eu]:
        front.lead_to(site)
        check_consumers()
    # A client that ignores the metadata of this cluster would stay with the dead leader.
    eu.servers[1].kill()
    check_consumers()
