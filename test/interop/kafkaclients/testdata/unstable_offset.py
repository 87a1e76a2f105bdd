"""Prints where a consumer starts if its assignment changes while its offset is in a transaction."""

import sys

from confluent_kafka import Consumer, Producer, TopicPartition

broker, name = sys.argv[1:]
config = {"bootstrap.servers": broker}
consumer = Consumer({**config, "group.id": name, "auto.offset.reset": "earliest"})
producer = Producer({**config, "transactional.id": name})
producer.init_transactions()
producer.begin_transaction()
for _ in range(10):
    producer.produce(name, b"record", partition=0)
producer.commit_transaction()

producer.begin_transaction()
offsets = [TopicPartition(name, 0, 9)]
producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata())
message = None
for partition in (0, 1):
    consumer.incremental_assign([TopicPartition(name, partition)])
    message = message or consumer.poll(2)
producer.commit_transaction()
message = message or consumer.poll(30)
print(message.offset() if message else "no record")
