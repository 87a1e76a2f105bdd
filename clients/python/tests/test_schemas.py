"""Tests of schemas, and of keys and values as bytes."""

import asyncio
import json
from dataclasses import asdict
from decimal import Decimal
from typing import Any

from brokers import eventually
from case import GroupCase

from skeinmq import GroupRecord, Message, NotWritten, Record
from skeinmq._records import as_raw, decode_raw, load_records

ORDER = {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]}
DECIMAL = {"type": "bytes", "logicalType": "decimal", "precision": 38, "scale": 18}


class Schemas(GroupCase):
    def register(self, part: str, schema: object) -> int:
        path = f"/registry/subjects/{self.topic}-{part}/versions"
        return int(self.brokers.admin("POST", path, {"schema": json.dumps(schema)})["id"])

    def await_records(self, count: int) -> None:
        eventually(lambda: len(self.client.read(self.topic, 0).records) >= count)

    def test_every_reader_decodes(self) -> None:
        schema_id = self.register("value", ORDER)
        self.client.produce(self.topic, {"id": 7}, key=b"\xff", schema="latest")
        found = [
            (record.value, record.schema_id, record.raw_key) for record in self.read_every_way()
        ]
        self.assertEqual(found, [({"id": 7}, schema_id, b"\xff")] * 5)
        stored = self.client.read(self.topic, 0).records[0]
        self.assertEqual(stored.raw, b"\0" + schema_id.to_bytes(4, "big") + b"\x0e")

    def test_raw_has_every_digit(self) -> None:
        digits = "1.234567890123456789"
        fields = [{"name": "value", "type": DECIMAL}]
        schema_id = self.register("value", {"type": "record", "name": "Price", "fields": fields})
        key_id = self.register("key", DECIMAL)
        number = Decimal(digits)
        self.client.produce(
            self.topic, {"value": number}, key=number, schema=schema_id, key_schema=key_id
        )
        found = [(record.key, record.raw, record.value) for record in self.read_every_way()]
        expected = (digits, f'{{"value":{digits}}}'.encode(), {"value": float(digits)})
        self.assertEqual(found, [expected] * 5)

    def test_the_layout_of_a_response_does_not_matter(self) -> None:
        values = [{"$base64": "/w=="}, None, 1.5]
        items = [{"key": 7, "keySchemaId": 1, "value": value} for value in values]
        for indent, colon in ((None, ":"), (None, ": "), (1, ":"), (1, " : ")):
            body = json.dumps(items, indent=indent, separators=(",", colon)).encode()
            loaded = map(as_raw, load_records(body, decode=True))
            found = [(item["key"], decode_raw(item)) for item in loaded]
            self.assertEqual(found, [("7", b"\xff"), ("7", None), ("7", b"1.5")])

    def test_a_key_has_one_text_unless_that_would_round_it(self) -> None:
        texts = {
            r'{"id": "Zo\u00eb\u0008"}': r'{"id":"Zoë\b"}',
            "[19.90,0.00001,1.500000000000000000]": "[19.9,1e-05,1.5]",
            "[-1.234567890123456789]": "[-1.234567890123456789]",
            "1e99999999999999999999": "1e99999999999999999999",
        }
        for source, expected in texts.items():
            body = f'{{"key":{source},"keySchemaId":1,"value":1}}'.encode()
            self.assertEqual(as_raw(load_records(body, decode=True))["key"], expected)

    def read_every_way(self) -> list[Record]:
        """Return the topic's only record from each kind of reader, with decode."""
        self.await_records(1)
        queue = self.topic + ".queue"
        seen: list[Record] = []

        def take(record: Record) -> None:
            seen.append(record)
            self.stop.set()

        seen += self.client.read(self.topic, 0, decode=True).records
        seen.append(next(self.client.follow(self.topic, 0, decode=True)))
        seen += self.client.receive(queue + "2", self.topic, wait=10, decode=True)
        self.client.declare_queue(queue, self.topic, from_="earliest")
        self.client.work(queue, self.topic, take, stop=self.stop, decode=True)
        self.stop.clear()
        consume = self.connect_async().consume
        asyncio.run(consume(self.topic, self.topic, take, stop=self.stop, decode=True))
        return seen

    def test_mismatch_is_not_written(self) -> None:
        self.register("value", ORDER)

        async def main() -> list[object]:
            client = self.connect_async()
            ids = [1, "seven", 3]
            calls = (client.produce(self.topic, {"id": n}, key="k", schema="latest") for n in ids)
            return list(await asyncio.gather(*calls, return_exceptions=True))

        error = asyncio.run(main())[1]
        assert isinstance(error, NotWritten)
        self.assertEqual(error.reason, "schema-violation")
        self.await_records(2)
        records = self.client.read(self.topic, 0, decode=True).records
        self.assertEqual([record.value["id"] for record in records], [1, 3])
        with self.assertRaisesRegex(TypeError, "not bytes"):
            self.client.produce(self.topic, b"{}", schema="latest")
        with self.assertRaisesRegex(NotWritten, "schema"):
            self.client.produce(self.topic, {"id": 1}, schema="")

    def test_keys_and_transactions(self) -> None:
        key_id = self.register("key", ORDER)
        self.register("value", "string")
        other = self.topic + ".other"
        self.client.create_topic(other, 1)
        message = Message("text", key={"id": 7}, topic=self.topic)
        self.client.produce_batch(self.topic, [message], schema="latest", key_schema=key_id)
        self.client.transact(
            [message, Message(b"\xff", key=b"\xfe", topic=other)],
            schema=f"{self.topic}:latest",
            key_schema=f"{self.topic}:{key_id}",
        )
        self.await_records(2)
        records = self.client.read(self.topic, 0, decode=True).records
        found = [(record.key, record.key_schema_id, record.value) for record in records]
        self.assertEqual(found, [('{"id":7}', key_id, "text")] * 2)
        self.assertEqual(next(self.client.follow(other, 0)).raw, b"\xff")

    def test_data_without_a_schema_is_unchanged(self) -> None:
        values: list[Any] = [None, "text", b"text", b"\xff", {"$base64": "AA=="}, [1.5], b"", 2**70]
        values += [b' {"key": 1.10, "key": "\\u00e9\\\\", "a": "\\"value\\":}"}\n', b"1E2", b"-0"]
        self.client.produce_batch(self.topic, [Message(value, key="é") for value in values])
        self.await_records(len(values))
        plain = self.client.read(self.topic, 0).records
        decoded = self.client.read(self.topic, 0, decode=True).records
        self.assertEqual(list(map(asdict, decoded)), list(map(asdict, plain)))
        self.assertEqual((plain[0].raw_key, decoded[1].schema_id), ("é".encode(), None))

    def test_undecodable_record_is_fetched_again(self) -> None:
        schema_id = self.register("value", ORDER)
        truncated = b"\0" + schema_id.to_bytes(4, "big")
        self.client.produce(self.topic, truncated)
        seen: list[GroupRecord] = []

        def handler(record: GroupRecord) -> None:
            seen.append(record)
            raise ValueError(record.decode_error)

        self.join(handler, decode=True, max_attempts=2, on_exhausted="skip")
        eventually(lambda: seen and self.committed() == [1])
        self.assertEqual([(r.raw, r.attempts) for r in seen], [(truncated, 1), (truncated, 2)])
        self.assertRaisesRegex(ValueError, "cannot be decoded", lambda: seen[0].value)
        self.assertIsNot(seen[0], seen[1])
        self.assertTrue(seen[0].decode_error)


def test_record_for_a_test() -> None:
    record = GroupRecord.for_test({"id": (7,)}, key="k", headers={"a": "b"}, offset=3, attempts=2)
    assert (record.value, record.raw_key, record.headers) == ({"id": [7]}, b"k", {"a": "b"})
    assert (record.id, record.attempts, record.partition_lost) == ("test:0:3:0", 2, False)
