"""SQS producers and workers, on a standard and a FIFO queue that each have a dead-letter queue.

Faults use up deliveries, so any message may end as a dead letter. A poison message must.
"""

import itertools
import json
import random
import time
import uuid
from collections import Counter, defaultdict
from dataclasses import dataclass
from typing import Any

from .clock import eventually, now
from .cluster import Response
from .history import Log
from .readers import read_json
from .workload import Workload

STANDARD, FIFO = "sqs-jobs", "sqs-jobs.fifo"
DEAD_LETTERS = {STANDARD: "sqs-letters", FIFO: "sqs-letters.fifo"}
QUEUES = [*DEAD_LETTERS, *DEAD_LETTERS.values()]
VISIBILITY_SECONDS, MAX_RECEIVES, GROUPS = 2, 3, 6
REPEAT_SECONDS = 120  # leaves a delayed repeat within the five minutes of deduplication

# A message with one of these must be rejected. The delay exceeds the queue's retention.
DEFECTS: dict[str, dict[str, Any]] = {
    STANDARD: {"DelaySeconds": 30 * 24 * 3600},
    FIFO: {"MessageAttributes": {"count": {"DataType": "Number", "StringValue": "many"}}},
}


def headers(operation: str) -> dict[str, str]:
    return {"X-Amz-Target": f"AmazonSQS.{operation}", "Content-Type": "application/x-amz-json-1.0"}


def url(queue: str) -> dict[str, str]:
    """Returns the member that names a queue. Brokers read only the last segment of its URL."""
    return {"QueueUrl": f"/000000000000/{queue}"}


def create_queue(w: Workload, name: str, dead_letters: str = "") -> None:
    attributes = {"VisibilityTimeout": str(VISIBILITY_SECONDS)}
    if name.endswith(".fifo"):
        attributes["FifoQueue"] = "true"
    if dead_letters:
        arn = f"arn:aws:sqs:us-east-1:000000000000:{dead_letters}"
        policy = {"deadLetterTargetArn": arn, "maxReceiveCount": MAX_RECEIVES}
        attributes["RedrivePolicy"] = json.dumps(policy)
    request = {"QueueName": name, "Attributes": attributes}

    def create() -> Response:
        return w.cluster.http("POST", "/", request, headers("CreateQueue"))

    if not eventually(lambda: create().status == 200, 60):
        raise SystemExit(f"SQS queue {name} could not be created: {create()}")


@dataclass
class Message:
    """What the clients know of one message. Deliveries and deletions are those of its own queue."""

    number: int
    queue: str
    group: str
    created_at: float
    is_defective: bool
    id: str = ""  # the first MessageId that a client saw
    acknowledged: bool = False
    rejected: bool = False
    passed_at: float = float("inf")  # when a later one of its group first arrived without it
    ended_by: int = 0  # the highest delivery for which a deletion was sent
    deleted_by: int = 0  # ended_by, as of the first confirmation
    deleted_at: float = float("inf")
    overtaken: bool = False  # a later one of its group arrived without it, and before its deletion
    is_dead: bool = False  # it arrived from the dead-letter queue

    def is_poison(self) -> bool:
        return self.number % 15 == 14

    def has_outcome(self) -> bool:
        return self.acknowledged or self.rejected

    def entry(self) -> dict[str, Any]:
        entry: dict[str, Any] = {"MessageBody": json.dumps({"number": self.number})}
        if self.queue == FIFO:
            entry["MessageGroupId"] = self.group
            entry["MessageDeduplicationId"] = str(self.number)
        if self.is_defective:
            entry |= DEFECTS[self.queue]
        return entry


class SQS:
    def __init__(self, w: Workload) -> None:
        self.w = w
        self.violate = w.history.violate
        self.numbers = itertools.count()
        self.messages: dict[int, Message] = {}
        self.numbers_by_id: dict[str, int] = {}
        self.groups: dict[str, list[Message]] = defaultdict(list)  # of FIFO, in sending order
        for queue, dead_letters in DEAD_LETTERS.items():
            create_queue(w, dead_letters)
            create_queue(w, queue, dead_letters)

    def _call(self, operation: str, request: dict[str, Any], may_fail: bool = False) -> Response:
        """With may_fail, the request has a defect or a receipt that may have expired."""
        response = self.w.cluster.http("POST", "/", request, headers(operation))
        self.w.history.counts[f"SQS requests with status {response.status}"] += 1
        detail = f"{operation} {request}: {response}"
        if response.status not in (0, 200, 400, 403, 503):
            self.violate("an SQS response has a wrong status", detail)
        elif response.status in (400, 403):
            code = response.headers.get("X-Amzn-Query-Error", "").partition(";")[0]
            self._check_rejection(code, may_fail, detail)
        return response

    def _check_rejection(self, code: str, may_fail: bool, detail: str) -> None:
        if code.endswith("NonExistentQueue"):
            self.violate("an SQS queue was reported missing", detail)
        elif not may_fail or code != "InvalidParameterValue":
            self.violate("a valid SQS request was rejected", detail)

    def _check_id(self, message: Message, message_id: str, source: str) -> None:
        with self.w.history.lock:
            message.id = message.id or message_id
            if message.id != message_id:
                self.violate("an SQS message changed its id", f"{message}: {message_id} ({source})")
            if self.numbers_by_id.setdefault(message_id, message.number) != message.number:
                self.violate("two SQS messages have one id", f"{message} ({source})")

    def produce_standard(self) -> None:
        """Sends each message once, so that its number identifies a record."""
        self._send(STANDARD, self._new_batch(STANDARD))
        time.sleep(0.3)

    def produce_fifo(self) -> None:
        """Retries each batch until its outcome is known, and sometimes repeats an older message."""
        batch = self._new_batch(FIFO)
        while self.w.running and not self._send(FIFO, batch):
            self.w.history.counts["SQS FIFO retries"] += 1
            time.sleep(0.3)
        with self.w.history.lock:
            old = random.choice(self.groups[batch[0].group])
        is_remembered = old.acknowledged and now() < old.created_at + REPEAT_SECONDS
        if is_remembered and random.random() < 0.3:
            self.w.history.counts["SQS FIFO repeats"] += 1
            self._send(FIFO, [old])
        time.sleep(0.3)

    def _new_batch(self, queue: str) -> list[Message]:
        batch = []
        with self.w.history.lock:
            for number in itertools.islice(self.numbers, random.choice([1, 1, 2, 4])):
                group = str(random.randrange(GROUPS))
                message = Message(number, queue, group, now(), is_defective=random.random() < 0.08)
                self.messages[number] = message
                if queue == FIFO:
                    self.groups[group].append(message)
                batch.append(message)
        return batch

    def _send(self, queue: str, batch: list[Message]) -> bool:
        """Returns whether the outcome of every message is known."""
        if len(batch) == 1:
            [message] = batch
            response = self._call("SendMessage", url(queue) | message.entry(), message.is_defective)
            if response.status == 200:
                self._acknowledged(message, response.body["MessageId"])
        else:
            entries = [{"Id": str(m.number)} | m.entry() for m in batch]
            response = self._call("SendMessageBatch", url(queue) | {"Entries": entries})
            if response.status == 200:
                self._record_batch(batch, response.body)
        if 400 <= response.status < 500:
            for message in batch:
                message.rejected = True
        return all(m.has_outcome() for m in batch)

    def _record_batch(self, batch: list[Message], results: dict[str, Any]) -> None:
        for success in results["Successful"]:
            self._acknowledged(self.messages[int(success["Id"])], success["MessageId"])
        for failure in results["Failed"]:
            if not failure["SenderFault"]:
                continue
            message = self.messages[int(failure["Id"])]
            message.rejected = True
            # In a FIFO batch, a defect also fails the later messages of its group.
            earlier = [m for m in batch if m.number < message.number and m.group == message.group]
            is_blocked = message.queue == FIFO and any(m.is_defective for m in earlier)
            may_fail = message.is_defective or is_blocked
            self._check_rejection(failure["Code"], may_fail, f"{message}: {failure}")

    def _acknowledged(self, message: Message, message_id: str) -> None:
        self._check_id(message, message_id, "send")
        message.acknowledged = True
        if message.is_defective:
            self.violate("an invalid SQS message was accepted", str(message))

    def _receive(self, queue: str, wait_seconds: int) -> list[tuple[Message, dict[str, Any]]]:
        request = {
            "MaxNumberOfMessages": random.choice([1, 10, 10]),
            "WaitTimeSeconds": wait_seconds,
            "MessageSystemAttributeNames": ["ApproximateReceiveCount"],
        }
        is_repeatable = queue == FIFO and random.random() < 0.5
        if is_repeatable:
            request["ReceiveRequestAttemptId"] = uuid.uuid4().hex
        response = self._call("ReceiveMessage", url(queue) | request)
        if is_repeatable and response.status != 200:
            response = self._call("ReceiveMessage", url(queue) | request)
        deliveries = []
        for received in response.body.get("Messages", []) if response.status == 200 else []:
            message = self.messages[json.loads(received["Body"])["number"]]
            self._check_id(message, received["MessageId"], queue)
            self.w.history.counts[f"SQS deliveries from {queue}"] += 1
            deliveries.append((message, received))
        return deliveries

    def work(self, queue: str) -> None:
        """Deletes most messages. It returns poison and some others, and abandons a few."""
        asked = now()
        receipts: dict[int, str] = {}  # to delete, by number
        deliveries = self._receive(queue, wait_seconds=1)
        for i, (message, received) in enumerate(deliveries):
            delivery = int(received["Attributes"]["ApproximateReceiveCount"])
            if queue == FIFO:
                ahead = {m.number for m, _ in deliveries[:i]}
                self._check_fifo_delivery(message, delivery, asked, ahead)
            fate = random.random()
            if message.is_poison() or fate < 0.1:
                change = {"ReceiptHandle": received["ReceiptHandle"], "VisibilityTimeout": 0}
                self._call("ChangeMessageVisibility", url(queue) | change, may_fail=True)
            elif fate < 0.97:
                message.ended_by = max(message.ended_by, delivery)
                receipts[message.number] = received["ReceiptHandle"]
        for number in self._delete(queue, receipts):
            with self.w.history.lock:
                message = self.messages[number]
                message.deleted_by = message.deleted_by or message.ended_by
                message.deleted_at = min(message.deleted_at, now())
        time.sleep(0.25)

    def _check_fifo_delivery(
        self, message: Message, delivery: int, asked: float, ahead: set[int]
    ) -> None:
        """Checks a delivery whose request was sent after the time asked.

        The messages in ahead precede it in its response. All other earlier ones of its group must
        have finished.
        """
        with self.w.history.lock:
            if asked > message.deleted_at or 0 < message.deleted_by < delivery:
                self.violate("a FIFO message was delivered after its deletion", str(message))
            if message.passed_at < asked:
                self.violate("a FIFO group is out of order", f"{message} after a later one")
            for other in self.groups[message.group]:
                if other.number > message.number and other.number in ahead:
                    self.violate("a FIFO group is out of order", f"{message} after {other}")
                if other.number >= message.number or other.number in ahead:
                    continue
                other.passed_at = min(other.passed_at, now())
                if other.acknowledged and not other.ended_by:
                    other.overtaken = True  # which is wrong unless it turns out to be dead

    def _delete(self, queue: str, receipts: dict[int, str]) -> list[int]:
        """Returns the numbers of the messages whose deletion succeeded."""
        if not receipts:
            return []
        may_fail = queue.endswith(".fifo")  # a standard queue accepts an expired receipt
        if len(receipts) == 1:
            [receipt] = receipts.values()
            response = self._call(
                "DeleteMessage", url(queue) | {"ReceiptHandle": receipt}, may_fail
            )
            return list(receipts) if response.status == 200 else []
        entries = [{"Id": str(n), "ReceiptHandle": receipt} for n, receipt in receipts.items()]
        response = self._call("DeleteMessageBatch", url(queue) | {"Entries": entries})
        if response.status != 200:
            return []
        for failure in response.body["Failed"]:
            if failure["SenderFault"]:
                self._check_rejection(failure["Code"], may_fail, f"{queue}: {failure}")
        return [int(success["Id"]) for success in response.body["Successful"]]

    def collect_dead_letters(self) -> None:
        for queue in DEAD_LETTERS.values():
            receipts = {}
            for message, received in self._receive(queue, wait_seconds=0):
                message.is_dead = True
                receipts[message.number] = received["ReceiptHandle"]
            self._delete(queue, receipts)
        time.sleep(0.5)

    def look_up(self) -> None:
        """Asks for the queues as a starting framework does. All of them exist throughout."""
        queue = random.choice(QUEUES)
        self._call("GetQueueUrl", {"QueueName": queue})
        self._call("GetQueueAttributes", url(queue) | {"AttributeNames": ["All"]})
        response = self._call("ListQueues", {})
        if response.status == 200:
            names = {address.rpartition("/")[2] for address in response.body.get("QueueUrls", [])}
            if not names.issuperset(QUEUES):
                self.violate("an SQS queue was reported missing", f"ListQueues: {response}")
        time.sleep(0.7)

    def _is_empty(self, queue: str) -> bool:
        names = [f"ApproximateNumberOfMessages{kind}" for kind in ("", "NotVisible", "Delayed")]
        response = self._call("GetQueueAttributes", url(queue) | {"AttributeNames": names})
        return response.status == 200 and set(response.body["Attributes"].values()) == {"0"}

    def _faults(self) -> dict[str, list[Any]]:
        """Returns examples by kind of violation. They count only if they last."""
        if busy := [queue for queue in QUEUES if not self._is_empty(queue)]:
            return {"a queue does not drain": busy}
        logs = [read_json(self.w, Log(queue, 0)) for queue in (STANDARD, FIFO)]
        copies = Counter(value["number"] for log in logs for value in log.values())
        messages = list(self.messages.values())
        stored = [m for m in messages if copies[m.number]]
        return {
            "an SQS message is lost": [
                m for m in messages if m.acknowledged and not copies[m.number]
            ],
            "an SQS message was neither deleted nor dead-lettered": [
                m for m in stored if not m.ended_by and not m.is_dead
            ],
            "a FIFO send does not end": [
                m for m in messages if m.queue == FIFO and not m.has_outcome()
            ],
            "a rejected SQS message was stored": [m for m in stored if m.rejected],
            "an SQS message was stored twice": [m for m in stored if copies[m.number] > 1],
            "a FIFO message was overtaken": [m for m in stored if m.overtaken and not m.is_dead],
        }

    def check(self) -> None:
        faults: dict[str, list[Any]] = {}

        def is_complete() -> bool:
            faults.clear()
            faults.update(self._faults())
            return not any(faults.values())

        eventually(is_complete, self.w.recovery_seconds)
        for kind, examples in faults.items():
            if examples:
                self.violate(kind, str(examples)[:1500])
        messages = self.messages.values()
        self.w.history.counts["SQS messages acknowledged"] = sum(m.acknowledged for m in messages)
        self.w.history.counts["SQS messages rejected"] = sum(m.rejected for m in messages)
