"""Tests of tokens for one feed."""

import asyncio
from unittest.mock import patch

from brokers import AUTH
from case import BrokerCase

from skeinmq import AsyncClient, Client, NotWritten, SkeinError


class FeedTokens(BrokerCase):
    def setUp(self) -> None:
        super().setUp()
        self.backend = Client(self.brokers.urls, auth=AUTH, tls=self.brokers.ca)
        self.addCleanup(self.backend.close)

    def test_both_clients_create_a_limited_token(self) -> None:
        async def create() -> str:
            async with AsyncClient(self.brokers.urls, auth=AUTH, tls=self.brokers.ca) as backend:
                return await backend.create_feed_token(self.topic, "ann", ttl=60)

        for token in (self.backend.create_feed_token(self.topic, "ann"), asyncio.run(create())):
            with (
                Client(self.brokers.urls, token=token, tls=self.brokers.ca) as page,
                self.assertRaisesRegex(NotWritten, "only for the stream"),
            ):
                page.produce(self.topic, 1)

    def test_an_unlimited_token_is_not_returned(self) -> None:
        with (
            patch("skeinmq._calls.dump", return_value=b"{}"),  # as if topic and key were ignored
            self.assertRaisesRegex(SkeinError, "not limited to the feed"),
        ):
            self.backend.create_feed_token(self.topic, "ann")
