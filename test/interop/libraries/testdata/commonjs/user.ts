// Must compile in a CommonJS project.

import { Client, type Position } from "skeinmq";

export function enqueue(client: Client): Promise<Position> {
  return client.produce("images", { image: 7 });
}
