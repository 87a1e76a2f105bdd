"""Tests of what a group's member logs, and reports to the cluster."""

import json
import os
import socket
import threading
from typing import Any
from unittest.mock import Mock, patch

from brokers import TIMEOUT, eventually
from case import GroupCase

from skeinmq import GroupRecord, Postpone
from skeinmq._group.member import Member
from skeinmq._http import Response


class Reports(GroupCase):
    def test_blocked_records_are_reported_until_they_pass(self) -> None:
        self.fill(2, partitions=3)
        proceed = threading.Event()
        reports: list[list[dict[str, Any]]] = []

        def observe(path: str, body: bytes) -> None:
            if "/heartbeat" in path and body:
                reports.append(json.loads(body)["blocked"])

        def handler(record: GroupRecord) -> None:
            if record.offset == 0 or proceed.is_set():
                return
            if record.partition == 0:
                raise KeyError("sku")
            if record.partition == 1:
                raise Postpone(0.1)
            proceed.wait(2 * TIMEOUT)

        def blocked() -> dict[int, dict[str, Any]]:
            return {item["partition"]: item for item in reports[-1]} if reports else {}

        with (
            patch("skeinmq._group.reports._BLOCKED_SECONDS", 1),
            patch("skeinmq._group.reports._LONG_CALL_SECONDS", 1),
            self.assertLogs("skeinmq") as logs,
        ):
            self.join(handler, concurrency=2, client=self.faulty(observe), retry_delay_max=0.2)
            eventually(lambda: blocked().keys() == {0, 2} and blocked()[0]["attempts"] > 1)
            failing, slow = blocked()[0], blocked()[2]
            eventually(lambda: "has been running" in str(logs.output))
            proceed.set()
            eventually(lambda: reports[-1] == [])
        self.assertEqual((failing["offset"], failing["error"]), (1, "KeyError: 'sku'"))
        self.assertEqual((slow["offset"], slow["attempts"], slow.get("error")), (1, 1, None))
        self.assertGreaterEqual(slow["elapsedMs"], 1000)
        for item in (failing, slow):
            self.assertRegex(item["location"], r"^tests/test_reports.py:\d+ in handler$")
        self.assertRegex(str(logs.output), r":2:1:\d+ has been running for \d+s; .* in handler")

    def test_operator_finds_and_skips_the_failing_record(self) -> None:
        self.fill(3)
        seen = []

        def handler(record: GroupRecord) -> None:
            seen.append(record.value)
            if record.value == 1:
                raise KeyError("sku")

        self.join(handler, retry_delay=3600)
        path = f"/groups/{self.topic}"
        eventually(lambda: self.brokers.admin("GET", f"{path}/blocked")["blocked"])
        [blocked] = self.brokers.admin("GET", f"{path}/blocked")["blocked"]
        self.assertEqual((blocked["offset"], blocked["attempts"]), (1, 1))
        self.assertEqual(blocked["host"], f"{socket.gethostname()}:{os.getpid()}")
        self.brokers.admin(
            "POST", f"{path}/skip", {"topic": self.topic, "partition": 0, "offset": 1}
        )
        eventually(lambda: self.committed() == [3])
        self.assertEqual(seen, [0, 1, 2])

    def test_dead_letter_has_the_attempts_and_the_line(self) -> None:
        letters = self.topic + ".dead"
        self.client.create_topic(letters, 1)
        self.brokers.admin("PATCH", f"/groups/{self.topic}/config", {"deadLetterTopic": letters})
        self.fill(1)
        self.join(lambda _: 1 / 0, max_attempts=3, retry_delay=0)
        headers = next(self.client.follow(letters, 0)).headers
        self.assertEqual(headers["skein-dlq-deliveries"], "3")
        self.assertIn("test_reports.py", str(headers["skein-dlq-location"]))

    def test_assignment_and_recovery_are_logged(self) -> None:
        self.fill(1, partitions=2)
        statuses = ["503"]
        client = self.faulty(
            lambda path, _: statuses.pop() if statuses and "/poll" in path else None
        )
        with self.assertLogs("skeinmq") as logs:
            self.join(print, client=client)
            assigned = f"assigned 2 partitions: {self.topic}/0, {self.topic}/1"
            eventually(lambda: assigned in str(logs.output))
            eventually(lambda: "recovered after" in str(logs.output))
        self.assertEqual(str(logs.output).count("recovered after"), 1)

    def test_offsets_lost_to_retention_are_logged(self) -> None:
        session = Mock()
        session.cluster.worker_header.return_value = "host"
        response = Response(204, {"skein-skipped": "orders/0:120-500,a.b/3:7-8"})
        session.run_for_service = lambda call, _: call.parse(response)
        with self.assertLogs("skeinmq", "WARNING") as logs:
            Member(session, "billing", "orders", "earliest", 10, False).poll([], [], 1, 1, 0)
        self.assertIn("orders/0: skipped offsets 120 to 499, which retention", logs.output[0])
        self.assertIn("a.b/3: skipped offsets 7 to 7", logs.output[1])
