"""Tests of the order of a member's commits and releases, without a broker."""

import threading
import time
import unittest
from unittest.mock import Mock, call

from skeinmq import GroupRecord, SkeinError
from skeinmq._group.buffer import Batch, Partition, TopicPartition
from skeinmq._group.committer import Committer
from skeinmq._group.retries import RetryPolicy
from skeinmq._group.scheduler import Scheduler

UNAVAILABLE = SkeinError("unavailable", 503, transient=True)


class Commits(unittest.TestCase):
    def setUp(self) -> None:
        self.member = Mock(session_timeout=3600)
        self.service = Mock(concurrency=2, is_stopping=threading.Event().is_set)
        self.scheduler = Scheduler(self.service, self.member, RetryPolicy(), 1, 3600)
        self.scheduler.renew_session(time.monotonic())
        self.buffer = self.scheduler.buffer
        self.committer = Committer(self.member)

    def receive(self, poll_id: str, partition: int, offset: int) -> Partition:
        batch = Batch(TopicPartition("test", partition), "member", poll_id, out_of_order=False)
        batch.take([GroupRecord.for_test(None, partition=partition, offset=offset)])
        self.buffer.add(poll_id, [batch])
        return self.buffer.partitions[batch.key]

    def transact(self, partition: Partition) -> None:
        batch = partition.batches[0]
        batch.handling = 1
        batch.transaction_begun = batch.transaction_committed = batch.records[0].offset + 1
        self.buffer.finish_transacted(partition)

    def test_reset_follows_a_drain_whose_release_failed(self) -> None:
        slow = self.receive("0.a-1", 0, 0)
        neighbor = self.receive("0.a-2", 1, 0)
        elsewhere = self.receive("1.b-1", 2, 0)
        self.committer.drain(self.buffer, [slow])
        self.member.release.side_effect = UNAVAILABLE
        self.committer.release_drained(self.buffer, [neighbor, elsewhere])
        self.committer.release(self.buffer, [slow.key])
        self.assertEqual(self.member.release.call_args, call("0.a-2", [neighbor.key]))
        self.assertFalse(slow.lost)

    def test_response_with_a_forgotten_redelivery_is_not_committed_whole(self) -> None:
        batch = Batch(TopicPartition("test", 0), "member", "0.a-1", out_of_order=True)
        batch.take([GroupRecord.for_test(None)])
        self.buffer.add("0.a-1", [batch])
        slow = self.receive("0.a-2", 1, 0)
        self.member.is_revoked.return_value = True  # perhaps for an older record of the response
        self.committer.commit(self.buffer, verify=True)
        self.committer.drain(self.buffer, [slow])
        self.committer.release_drained(self.buffer, [self.buffer.partitions[batch.key]])
        self.assertEqual(self.buffer.partitions[batch.key].count, 0)
        self.buffer.finish(slow, 1)
        self.committer.commit(self.buffer)
        self.member.commit.assert_called_with("0.a-2", {slow.key: 1}, {})
        self.member.commit_responses.assert_not_called()

    def test_response_stays_open_while_a_transaction_holds_its_partition(self) -> None:
        self.transact(self.receive("0.a-1", 0, 0))
        self.member.commit.side_effect = UNAVAILABLE
        self.committer.commit(self.buffer)
        self.member.commit_responses.assert_not_called()
        self.member.commit.side_effect = None
        self.committer.commit(self.buffer)
        self.member.commit_responses.assert_called_once_with("0.a-1")

    def test_no_transaction_overtakes_the_commit_of_a_response(self) -> None:
        self.transact(self.receive("0.a-1", 0, 0))

        def receive_more(poll_id: str) -> bool:
            self.receive("0.a-2", 0, 1)
            self.scheduler.schedule()
            return True

        self.member.commit_responses.side_effect = receive_more
        self.committer.commit(self.buffer)
        self.service.runner.start.assert_not_called()
        self.scheduler.schedule()
        self.service.runner.start.assert_called_once()
