from confluent_kafka import Consumer, Producer


def test_a_published_order_is_read(liftbridge):
    servers = {"bootstrap.servers": liftbridge["kafka"]}
    producer = Producer(servers)
    producer.produce("orders", b"tea")
    assert producer.flush(30) == 0

    with Consumer(servers | {"group.id": "test", "auto.offset.reset": "earliest"}) as consumer:
        consumer.subscribe(["orders"])
        assert consumer.poll(30).value() == b"tea"
