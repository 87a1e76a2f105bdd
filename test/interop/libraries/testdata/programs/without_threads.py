"""AsyncClient works where no thread can start, as while the interpreter shuts down."""

import asyncio
from unittest.mock import patch

from _common import NAME, URL
from skeinmq import AsyncClient


async def main() -> None:
    async with AsyncClient(URL) as client:
        await client.create_topic(NAME, 1)
        print("stored at", (await client.produce(NAME, "goodbye")).offset)


error = RuntimeError("can't create new thread at interpreter shutdown")
with patch("threading.Thread.start", side_effect=error):
    asyncio.run(main())
