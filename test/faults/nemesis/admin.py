"""Administration under faults: DeleteRecords, added partitions and re-created topics."""

import random
import time

from confluent_kafka import KafkaError
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewPartitions

from . import kafka_wire
from .history import EVENTS, TRIMMED
from .workload import KAFKA_CONFIG, Workload


class Admin:
    def __init__(self, w: Workload) -> None:
        self.w = w
        self.client = AdminClient(KAFKA_CONFIG)
        self.deleted_ids: set[str] = set()

    def trim_and_grow(self) -> None:
        self._delete_records()
        if self.w.partitions[EVENTS] < 9 and random.random() < 0.06:
            self._add_partition()
        time.sleep(2)

    def recreate_topic(self) -> None:
        """Checks that a new topic holds nothing of the deleted one that had its name.

        Requests name the topic's id, because a delayed DELETE may end any incarnation.
        """
        cluster, history = self.w.cluster, self.w.history
        created = cluster.http("POST", "/topics", {"name": "brief", "partitions": 3})
        if created.status in (200, 201):
            topic_id = created.body["id"]
            if topic_id in self.deleted_ids:
                history.violate("a deleted topic returned", topic_id)
            value = "id " + topic_id
            for p in range(3):
                query = f"topicId={topic_id}"
                cluster.http("POST", f"/topic/brief/messages?partition={p}&{query}", value)
                page = cluster.http("GET", f"/topic/brief/partitions/{p}/records?{query}")
                if page.status == 200 and any(r["value"] != value for r in page.body["records"]):
                    history.violate("records of a deleted topic", str(page.body))
            time.sleep(2)
            if cluster.http("DELETE", "/topics/brief").status == 204:
                self.deleted_ids.add(topic_id)
                history.counts["topics re-created"] += 1
        time.sleep(1)

    def _delete_records(self) -> None:
        history, log = self.w.history, random.choice(self.w.logs(TRIMMED))
        # The newest records stay, because a producer may still retry them.
        offset = max(history.offsets(log)[:-600], default=0)
        if offset <= history.deletable[log]:
            return
        history.deletable[log] = offset
        for host in self.w.cluster.hosts():
            if kafka_wire.delete_records(host, log, offset):
                history.raise_floor("start", log, offset)
                history.counts["DeleteRecords"] += 1

    def _add_partition(self) -> None:
        request = NewPartitions(EVENTS, self.w.partitions[EVENTS] + 1)
        error = self.client.create_partitions([request], request_timeout=5)[EVENTS].exception()
        # INVALID_PARTITIONS means that an earlier attempt succeeded after its timeout.
        if not error or error.args[0].code() == KafkaError.INVALID_PARTITIONS:
            self.w.partitions[EVENTS] += 1
