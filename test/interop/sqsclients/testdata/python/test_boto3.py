"""boto3 against a secured cluster. READER_KEY is the key of a user who may only describe topics."""

import hashlib
import json
import os
import struct
import time
from typing import Any

import boto3
import pytest
from botocore.exceptions import ClientError

Message = dict[str, Any]

ENDPOINT = os.environ["AWS_ENDPOINT_URL"]  # older versions do not read it themselves

sqs = boto3.client("sqs", endpoint_url=ENDPOINT)


def create(name: str, **attributes: str) -> str:
    return str(sqs.create_queue(QueueName=name, Attributes=attributes)["QueueUrl"])


def attributes_of(url: str) -> dict[str, str]:
    return dict(sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["All"])["Attributes"])


def counts(url: str) -> list[int]:
    """Returns the numbers of visible, in-flight and delayed messages."""
    values = attributes_of(url)
    kinds = ["", "NotVisible", "Delayed"]
    return [int(values["ApproximateNumberOfMessages" + kind]) for kind in kinds]


def receive(url: str, wait: int = 20) -> list[Message]:
    response = sqs.receive_message(
        QueueUrl=url,
        MaxNumberOfMessages=10,
        WaitTimeSeconds=wait,
        MessageAttributeNames=["All"],
        AttributeNames=["All"],
    )
    return list(response.get("Messages", []))


def delete(url: str, message: Message) -> None:
    sqs.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])


def release(url: str, message: Message) -> None:
    receipt = message["ReceiptHandle"]
    sqs.change_message_visibility(QueueUrl=url, ReceiptHandle=receipt, VisibilityTimeout=0)


def md5(data: bytes) -> str:
    return hashlib.md5(data).hexdigest()


def attributes_md5(attributes: dict[str, Any]) -> str:
    """Follows SQS's developer guide. Unlike other SDKs, boto3 verifies no checksums itself."""

    def field(data: bytes) -> bytes:
        return struct.pack(">I", len(data)) + data

    encoded = b""
    for name, value in sorted(attributes.items()):
        encoded += field(name.encode()) + field(value["DataType"].encode())
        if "BinaryValue" in value:
            encoded += b"\x02" + field(value["BinaryValue"])
        else:
            encoded += b"\x01" + field(value["StringValue"].encode())
    return md5(encoded)


def test_attributes_and_checksums() -> None:
    url = create("attributes")
    body = 'Grüße "\\ <&> \U0001f600\r\n'
    attributes = {
        "Text": {"DataType": "String", "StringValue": "naïve"},
        "amount": {"DataType": "Number.float", "StringValue": "1.5"},
        "image": {"DataType": "Binary.png", "BinaryValue": bytes(range(256))},
    }
    sent = sqs.send_message(QueueUrl=url, MessageBody=body, MessageAttributes=attributes)
    [message] = receive(url)

    assert message["MessageId"] == sent["MessageId"]
    assert message["Body"] == body
    assert message["MessageAttributes"] == attributes
    assert message["MD5OfBody"] == sent["MD5OfMessageBody"] == md5(body.encode())
    assert message["MD5OfMessageAttributes"] == attributes_md5(attributes)
    assert sent["MD5OfMessageAttributes"] == attributes_md5(attributes)
    assert counts(url) == [0, 1, 0]
    delete(url, message)
    assert counts(url) == [0, 0, 0]


def test_largest_message() -> None:
    url = create("large")
    body = "x" * (1 << 20)
    sqs.send_message(QueueUrl=url, MessageBody=body)
    assert md5(receive(url)[0]["Body"].encode()) == md5(body.encode())
    with pytest.raises(ClientError, match="InvalidParameterValue"):
        sqs.send_message(QueueUrl=url, MessageBody=body + "x")


def test_batches_report_each_entry() -> None:
    url = create("batches")
    entries = [{"Id": str(i), "MessageBody": f"body {i}"} for i in range(9)]
    invalid = {"Id": "invalid", "MessageBody": "\0"}
    sent = sqs.send_message_batch(QueueUrl=url, Entries=[*entries, invalid])
    assert [(f["Id"], f["Code"]) for f in sent["Failed"]] == [("invalid", "InvalidMessageContents")]

    def receipts(messages: list[Message]) -> list[dict[str, str]]:
        return [{"Id": m["MessageId"], "ReceiptHandle": m["ReceiptHandle"]} for m in messages]

    first = receive(url)
    assert [m["MessageId"] for m in first] == [s["MessageId"] for s in sent["Successful"]]
    changes = [{**receipt, "VisibilityTimeout": 0} for receipt in receipts(first)]
    changed = sqs.change_message_visibility_batch(QueueUrl=url, Entries=changes)
    assert len(changed["Successful"]) == 9

    second: list[Message] = []
    while len(second) < 9:
        second += receive(url)
    assert {m["Attributes"]["ApproximateReceiveCount"] for m in second} == {"2"}
    malformed = {"Id": "malformed", "ReceiptHandle": "garbage"}
    deleted = sqs.delete_message_batch(QueueUrl=url, Entries=[malformed, *receipts(second)])
    assert [f["Code"] for f in deleted["Failed"]] == ["ReceiptHandleIsInvalid"]
    assert counts(url) == [0, 0, 0]


def test_delays() -> None:
    url = create("delays", DelaySeconds="900")
    sqs.send_message(QueueUrl=url, MessageBody="the queue's delay")
    began = time.monotonic()
    sqs.send_message(QueueUrl=url, MessageBody="its own delay", DelaySeconds=1)
    assert [m["Body"] for m in receive(url)] == ["its own delay"]
    assert time.monotonic() - began >= 0.99  # timestamps have milliseconds
    assert counts(url) == [0, 1, 1]


def test_fifo_orders_and_deduplicates() -> None:
    url = create("orders.fifo", FifoQueue="true", ContentBasedDeduplication="true")
    bodies = ["a1", "b1", "a2", "a1", "b2", "a3"]
    sent = [sqs.send_message(QueueUrl=url, MessageBody=b, MessageGroupId=b[0]) for b in bodies]
    assert sent[3]["MessageId"] == sent[0]["MessageId"]

    messages = receive(url)
    assert [m["Body"] for m in messages] == ["a1", "a2", "a3", "b1", "b2"]
    assert receive(url, wait=0) == []
    for message in messages:
        assert message["Attributes"]["MessageGroupId"] == message["Body"][0]
        delete(url, message)
    assert counts(url) == [0, 0, 0]


def test_dead_letters() -> None:
    dead = create("failing-dead")
    policy = {"deadLetterTargetArn": attributes_of(dead)["QueueArn"], "maxReceiveCount": 2}
    url = create("failing", RedrivePolicy=json.dumps(policy))
    assert json.loads(attributes_of(url)["RedrivePolicy"]) == policy
    assert sqs.list_dead_letter_source_queues(QueueUrl=dead)["queueUrls"] == [url]

    attributes = {"attempts": {"DataType": "Number", "StringValue": "2"}}
    sent = sqs.send_message(QueueUrl=url, MessageBody="poison", MessageAttributes=attributes)
    for _ in range(2):
        [message] = receive(url)
        release(url, message)
    [letter] = receive(dead)
    assert (letter["MessageId"], letter["Body"]) == (sent["MessageId"], "poison")
    assert letter["MessageAttributes"] == attributes
    assert receive(url, wait=0) == []

    if hasattr(sqs, "start_message_move_task"):  # Debian 12 has an older boto3
        release(dead, letter)
        sqs.start_message_move_task(SourceArn=policy["deadLetterTargetArn"])
        [moved] = receive(url)
        assert (moved["Body"], moved["MessageAttributes"]) == ("poison", attributes)
        [task] = sqs.list_message_move_tasks(SourceArn=policy["deadLetterTargetArn"])["Results"]
        assert task["ApproximateNumberOfMessagesToMove"] == 1


def test_other_services_are_named() -> None:
    with pytest.raises(ClientError, match="for SNS"):
        boto3.client("sns", endpoint_url=ENDPOINT).create_topic(Name="events")


def test_tags() -> None:
    url = sqs.create_queue(QueueName="tags", tags={"team": "a", "old": "b"})["QueueUrl"]
    sqs.tag_queue(QueueUrl=url, Tags={"team": "c", "new": ""})
    sqs.untag_queue(QueueUrl=url, TagKeys=["old"])
    assert sqs.list_queue_tags(QueueUrl=url)["Tags"] == {"team": "c", "new": ""}


def test_purge() -> None:
    url = create("purge")
    sqs.send_message(QueueUrl=url, MessageBody="in flight")
    receive(url)
    sqs.send_message(QueueUrl=url, MessageBody="visible")
    sqs.send_message(QueueUrl=url, MessageBody="delayed", DelaySeconds=900)
    sqs.purge_queue(QueueUrl=url)
    assert counts(url) == [0, 0, 0]
    sqs.send_message(QueueUrl=url, MessageBody="later")
    assert [m["Body"] for m in receive(url)] == ["later"]


def test_paging() -> None:
    urls = [create(f"page-{i}") for i in range(3)]
    paginator = sqs.get_paginator("list_queues")
    pages = paginator.paginate(QueueNamePrefix="page-", PaginationConfig={"PageSize": 2})
    assert [page["QueueUrls"] for page in pages] == [urls[:2], urls[2:]]


def test_typed_exceptions() -> None:
    url = create("errors")
    errors = sqs.exceptions

    def send_batch(*ids: str, body: str = "body") -> None:
        sqs.send_message_batch(QueueUrl=url, Entries=[{"Id": i, "MessageBody": body} for i in ids])

    with pytest.raises(errors.QueueNameExists):
        create("errors", VisibilityTimeout="1")
    with pytest.raises(errors.InvalidAttributeName):
        create("other", Color="red")
    with pytest.raises(ClientError, match="InvalidAttributeValue"):
        create("other", KmsMasterKeyId="key")
    with pytest.raises(errors.InvalidMessageContents):
        sqs.send_message(QueueUrl=url, MessageBody="\0")
    with pytest.raises(errors.ReceiptHandleIsInvalid):
        delete(url, {"ReceiptHandle": "garbage"})
    with pytest.raises(errors.UnsupportedOperation):
        sqs.remove_permission(QueueUrl=url, Label="label")
    with pytest.raises(errors.EmptyBatchRequest):
        send_batch()
    with pytest.raises(errors.TooManyEntriesInBatchRequest):
        send_batch(*"abcdefghijk")
    with pytest.raises(errors.BatchEntryIdsNotDistinct):
        send_batch("a", "a")
    with pytest.raises(errors.InvalidBatchEntryId):
        send_batch("a.b")
    with pytest.raises(errors.BatchRequestTooLong):
        send_batch("a", "b", body="x" * 600_000)

    sqs.delete_queue(QueueUrl=url)
    with pytest.raises(errors.QueueDoesNotExist, match=r"SimpleQueueService\.NonExistentQueue"):
        sqs.get_queue_url(QueueName="errors")


ACCESS_KEY, SECRET_KEY = os.environ["READER_KEY"].split(":")


@pytest.mark.parametrize(
    ("access_key", "secret_key", "code"),
    [
        ("unknown", SECRET_KEY, "InvalidClientTokenId"),
        (ACCESS_KEY, "wrong", "SignatureDoesNotMatch"),
        (ACCESS_KEY, SECRET_KEY, "AccessDenied"),
    ],
    ids=["access key", "secret", "ACL"],
)
def test_rejected_credentials(access_key: str, secret_key: str, code: str) -> None:
    url = create("secured")
    client = boto3.client(
        "sqs", endpoint_url=ENDPOINT, aws_access_key_id=access_key, aws_secret_access_key=secret_key
    )
    with pytest.raises(ClientError) as raised:
        client.send_message(QueueUrl=url, MessageBody="body")
    assert raised.value.response["Error"]["Code"] == code
    assert raised.value.response["ResponseMetadata"]["HTTPStatusCode"] == 403
    assert raised.value.response["ResponseMetadata"]["RetryAttempts"] == 0
    assert counts(url) == [0, 0, 0]
