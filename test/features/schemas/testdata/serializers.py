"""Exchanges records of each format between confluent-kafka's serializers and curl."""

import json
import subprocess
import sys
from importlib import import_module
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import (
    Metadata,
    MetadataProperties,
    Rule,
    RuleKind,
    RuleMode,
    RuleSet,
    Schema,
    SchemaReference,
    SchemaRegistryClient,
    header_schema_id_serializer,
)
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.error import SchemaRegistryError
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.schema_registry.rule_registry import RuleRegistry
from confluent_kafka.schema_registry.serde import RuleContext, RuleExecutor
from confluent_kafka.serialization import MessageField, SerializationContext

URL, BOOTSTRAP, FILE = sys.argv[1:]
SCHEMAS = json.loads(Path(FILE).read_text(encoding="utf-8"))
VALUE = SCHEMAS["value"]


def registry() -> SchemaRegistryClient:
    """Returns a client with an empty cache."""
    return SchemaRegistryClient({"url": f"{URL}/registry"})


def curl(path: str, *args: str) -> str:
    command = ["curl", "-sS", "--fail-with-body", *args, f"{URL}/v1/topic/{path}"]
    result = subprocess.run(command, capture_output=True, encoding="utf-8")
    assert result.returncode == 0, result
    return result.stdout


def exchange(topic: str, value: object, serializer: Any, deserializer: Any, query: str) -> None:  # noqa: ANN401
    context = SerializationContext(topic, MessageField.VALUE)
    encoded = serializer({})(value, context)
    for config in (
        {"auto.register.schemas": False, "use.latest.version": x} for x in (False, True)
    ):
        assert serializer(config)(value, context) == encoded, config
    # The GUID in a header replaces the id before the data.
    with_header = SerializationContext(topic, MessageField.VALUE, [])
    bare = serializer({"schema.id.serializer": header_schema_id_serializer})(value, with_header)
    assert len(bare) < len(encoded)
    assert deserializer(bare, with_header) == value

    producer = Producer({"bootstrap.servers": BOOTSTRAP})
    producer.produce(topic, encoded)
    assert producer.flush(60) == 0
    page = json.loads(curl(f"{topic}/partitions/0/records?offset=0&decode=true"))
    assert page["records"][0]["value"] == VALUE, page

    curl(f"{topic}/messages?schema=latest{query}", "--json", json.dumps(VALUE))
    consumer = Consumer(
        {"bootstrap.servers": BOOTSTRAP, "group.id": topic, "fetch.wait.max.ms": 10}
    )
    consumer.assign([TopicPartition(topic, 0, 1)])
    message = consumer.poll(60)
    assert message is not None
    assert deserializer(message.value(), context) == value
    consumer.close()

    producer.produce(f"{topic}-guid", bare, headers=with_header.headers)
    assert producer.flush(60) == 0
    by_guid = json.loads(curl(f"{topic}-guid/partitions/0/records?offset=0&decode=true"))
    for field in ("value", "schemaId"):
        assert by_guid["records"][0][field] == page["records"][0][field], by_guid


def with_reference(name: str) -> Schema:
    source, kind = SCHEMAS[name], name.upper()
    registry().register_schema(f"money-{name}", Schema(json.dumps(source["money"]), kind))
    reference = SchemaReference(source["name"], f"money-{name}", 1)
    return Schema(json.dumps(source["order"], indent=2), kind, [reference])


def exchange_protobuf() -> None:
    # These modules have no type stubs.
    descriptors, factory, text = (
        import_module(f"google.protobuf.{name}")
        for name in ("descriptor_pb2", "message_factory", "json_format")
    )
    files = text.ParseDict(SCHEMAS["protobuf"], descriptors.FileDescriptorSet())
    order = factory.GetMessages(files.file)["shop.Order"]
    exchange(
        "protobuf",
        text.ParseDict(VALUE, order()),
        lambda config: ProtobufSerializer(order, registry(), config),
        ProtobufDeserializer(order, {}, registry()),
        "&protoMessage=shop.Order",
    )


def manage() -> None:
    client, subject = registry(), "managed"
    first, second = Schema('"int"', "AVRO"), Schema('"string"', "AVRO")
    schema_id = client.register_schema(subject, first)
    assert registry().get_schema(schema_id).schema_str == '"int"'
    assert registry().lookup_schema(subject, first).version == 1
    assert subject in client.get_subjects()
    assert not client.test_compatibility(subject, second)
    try:
        client.register_schema(subject, second)
        raise AssertionError("an incompatible schema was registered")
    except SchemaRegistryError as error:
        assert (error.http_status_code, error.error_code) == (409, 409)
    client.set_compatibility(subject, "none")
    assert client.get_compatibility(subject) == "NONE"
    assert client.test_compatibility_all_versions(subject, second)
    assert client.register_schema(subject, second) == client.get_latest_version(subject).schema_id
    assert client.update_mode(subject, "READWRITE") == client.get_mode(subject)
    assert client.delete_version(subject, 1) == 1
    assert client.get_versions(subject) == [2]
    assert client.delete_subject(subject) == [2]
    assert client.delete_subject(subject, permanent=True) == [1, 2]


class Reverse(RuleExecutor):
    """Stands in for encryption, which needs a key service."""

    def type(self) -> str:
        return "REVERSE"

    def transform(self, _: RuleContext, message: dict[str, str]) -> dict[str, str]:
        return {"card": message["card"][::-1]}


def use_contract() -> None:
    text = '{"type":"record","name":"Payment","fields":[{"name":"card","type":"string"}]}'
    kind, mode = RuleKind.TRANSFORM, RuleMode.WRITEREAD
    rule = Rule("hide", None, kind, mode, "REVERSE", None, None, None, None, None, None)
    metadata = Metadata(None, MetadataProperties({"major": "1"}), None)
    contract = Schema(text, "AVRO", [], metadata, RuleSet(None, [rule]))
    plain_id = registry().register_schema("payments-value", Schema(text, "AVRO"))
    schema_id = registry().register_schema("payments-value", contract)
    assert schema_id != plain_id
    assert registry().lookup_schema("payments-value", contract).schema_id == schema_id

    rules, value = RuleRegistry(), {"card": "123"}  # type: ignore[no-untyped-call]
    rules.register_executor(Reverse())
    context = SerializationContext("payments", MessageField.VALUE)
    for config in ({"use.latest.version": True}, {"use.latest.with.metadata": {"major": "1"}}):
        conf = {"auto.register.schemas": False, **config}
        encoded = AvroSerializer(registry(), text, conf=conf, rule_registry=rules)(value, context)
        assert encoded.endswith(b"321"), encoded
        assert AvroDeserializer(registry(), rule_registry=rules)(encoded, context) == value


def use_context() -> None:
    scoped = {"url": f"{URL}/registry/contexts/.dev"}
    source = SCHEMAS["avro"]
    money = Schema(json.dumps(source["money"]), "AVRO")
    SchemaRegistryClient(scoped).register_schema("dev-money", money)
    reference = SchemaReference(source["name"], "dev-money", 1)
    order = Schema(json.dumps(source["order"]), "AVRO", [reference])
    context = SerializationContext("scoped", MessageField.VALUE)
    encoded = AvroSerializer(SchemaRegistryClient(scoped), order)(VALUE, context)
    # A client without the context finds the id by its subject.
    for client in (SchemaRegistryClient(scoped), registry()):
        assert AvroDeserializer(client)(encoded, context) == VALUE
    assert SchemaRegistryClient(scoped).get_subjects() == [":.dev:dev-money", ":.dev:scoped-value"]
    assert registry().get_contexts() == [".", ".dev"]


avro, json_schema = with_reference("avro"), with_reference("json")
exchange(
    "avro",
    VALUE,
    lambda config: AvroSerializer(registry(), avro, conf=config),
    AvroDeserializer(registry()),
    "",
)
exchange(
    "json",
    VALUE,
    lambda config: JSONSerializer(json_schema, registry(), conf=config),
    JSONDeserializer(None, schema_registry_client=registry()),
    "",
)
exchange_protobuf()
manage()
use_contract()
use_context()
