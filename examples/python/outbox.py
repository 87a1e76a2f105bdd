"""Enqueues jobs within a PostgreSQL transaction. Run this file to relay them to a cluster."""

import json
import logging
import os
import time
from http import HTTPStatus
from uuid import UUID

import psycopg
from psycopg.conninfo import conninfo_to_dict, make_conninfo
from skeinmq import Client, NotWritten, SkeinError

SCHEMA = """
CREATE TABLE skein_outbox (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    idempotency_key uuid NOT NULL DEFAULT gen_random_uuid(),
    topic text NOT NULL CHECK (topic ~ '^[A-Za-z0-9_]'),
    value json NOT NULL,
    error text
)"""

# Deleting a row first lets the database refuse before the cluster has the job.
TAKE_ROW = """
DELETE FROM skein_outbox WHERE id = (
    SELECT id FROM skein_outbox WHERE error IS NULL AND id > %s AND topic <> ALL (%s)
    ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED
) RETURNING id, idempotency_key, topic, value::text"""

BATCH_ROWS = 100
WRITE_SECONDS = 10  # a full topic asks for a pause this long, so a write to it fails at once
SKIP_SECONDS = 60
INVALID_JOB = (HTTPStatus.BAD_REQUEST, HTTPStatus.REQUEST_ENTITY_TOO_LARGE)

# These find the new primary after a failover, and leave a silent one. The URL can override them.
CONNECTION_DEFAULTS = (
    "target_session_attrs=read-write connect_timeout=10 keepalives_idle=10 tcp_user_timeout=30000"
)

# The rows whose jobs are stored, but whose deletion is not committed. The database may be down for
# longer than the cluster remembers an idempotency key.
stored: set[tuple[int, UUID]] = set()

# When each topic last failed. It is skipped until the others have no rows, or for SKIP_SECONDS.
# This outlasts the connection, which the database may end during a slow write.
failed_at: dict[str, float] = {}


def enqueue(cursor: psycopg.Cursor, topic: str, value: object) -> None:
    """Add a job to the cursor's transaction. It runs only if that commits."""
    insert = "INSERT INTO skein_outbox (topic, value) VALUES (%s, %s)"
    cursor.execute(insert, (topic, json.dumps(value)))


def relay_batch(database: psycopg.Connection, client: Client) -> int:
    """Relay the oldest rows, and return how many are done with.

    Each row has its own transaction, so no failure brings back an earlier one.
    """
    done = 0
    row_id = 0  # ids become visible out of order, so each batch starts over
    now = time.monotonic()
    failing_topics = [topic for topic, at in failed_at.items() if now - at < SKIP_SECONDS]
    while done < BATCH_ROWS:
        try:
            with database.transaction():
                row = database.execute(TAKE_ROW, (row_id, failing_topics)).fetchone()
                if row is None:
                    break
                row_id, key, topic, value = row
                if (row_id, key) not in stored:
                    client.produce(topic, value.encode(), idempotency_key=key)
                    stored.add((row_id, key))
            stored.remove((row_id, key))
        except SkeinError as error:
            is_invalid = isinstance(error, NotWritten) and error.status in INVALID_JOB
            if not is_invalid:
                logging.warning("topic %s: retrying: %s", topic, error)
                failing_topics.append(topic)
                failed_at[topic] = time.monotonic()
                continue
            set_aside(database, row_id, error)
        done += 1
    if failing_topics and done == 0:
        failed_at.clear()
        time.sleep(1)
    return done


def set_aside(database: psycopg.Connection, row_id: int, error: SkeinError) -> None:
    logging.error("row %d stays in the outbox: %s", row_id, error)
    with database.transaction():
        database.execute("UPDATE skein_outbox SET error = %s WHERE id = %s", (str(error), row_id))


def relay(database_url: str, client: Client) -> None:
    conninfo = make_conninfo(CONNECTION_DEFAULTS, **conninfo_to_dict(database_url))
    with psycopg.connect(conninfo, autocommit=True) as database:
        while True:
            relayed = relay_batch(database, client)
            if relayed == 0:
                time.sleep(0.2)


if __name__ == "__main__":
    skein = Client(os.environ.get("SKEIN_URL", "http://127.0.0.1:9250"), timeout=WRITE_SECONDS)
    while True:
        try:
            relay(os.environ["DATABASE_URL"], skein)
        except psycopg.ProgrammingError:  # such as an invalid URL, or a missing table or privilege
            raise
        except psycopg.Error as failure:
            logging.warning("retrying: %s", failure)
            time.sleep(1)
