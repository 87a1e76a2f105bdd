"""Drives confluent-kafka with default settings. See client in ../clients_test.go."""

import sys
from contextlib import closing

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer
from confluent_kafka.admin import AdminClient

command, broker, topic, *args = sys.argv[1:]


def check(error: KafkaError | None, _: Message | None = None) -> None:
    if error:
        raise KafkaException(error)


def produce(producer: Producer) -> None:
    for line in sys.stdin:
        key, value = line.rstrip("\n").split("\t")
        producer.produce(topic, key=key, value=value, on_delivery=check)
    producer.flush()


def consume(group: str, count: str, *overrides: str) -> None:
    config = {"bootstrap.servers": broker, "group.id": group, "auto.offset.reset": "earliest"}
    with closing(Consumer(config | dict(o.split("=") for o in overrides))) as consumer:
        consumer.subscribe([topic])
        for _ in range(int(count)):
            message = consumer.poll()
            assert message is not None
            check(message.error())
            sys.stdout.buffer.write(b"%s\t%s\n" % (message.key() or b"", message.value() or b""))


match command:
    case "produce":
        produce(Producer({"bootstrap.servers": broker, "compression.type": args[0]}))
    case "consume":
        consume(*args)
    case "groups":
        admin = AdminClient({"bootstrap.servers": broker})
        for listed in admin.list_consumer_groups(request_timeout=30).result().valid:
            print(listed.group_id)
    case "transact":
        transactional = Producer({"bootstrap.servers": broker, "transactional.id": topic})
        transactional.init_transactions()
        transactional.begin_transaction()
        produce(transactional)
        transactional.commit_transaction()
