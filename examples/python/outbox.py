"""Enqueues jobs within a PostgreSQL transaction. Run this file to relay them to a cluster."""

import json
import logging
import os
import time
from http import HTTPStatus

import psycopg
from skeinmq import Client, NotWritten, SkeinError

SCHEMA = """
CREATE TABLE skein_outbox (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    idempotency_key uuid NOT NULL DEFAULT gen_random_uuid(),
    topic text NOT NULL CHECK (topic ~ '^[A-Za-z0-9_]'),
    value json NOT NULL,
    error text
)"""

# Ids become visible out of order, so a relay that remembered its last id would skip rows.
PENDING = """
SELECT id, idempotency_key, topic, value::text FROM skein_outbox
WHERE error IS NULL ORDER BY id LIMIT 100 FOR UPDATE SKIP LOCKED"""

INVALID_JOB = (HTTPStatus.BAD_REQUEST, HTTPStatus.REQUEST_ENTITY_TOO_LARGE)


def enqueue(cursor: psycopg.Cursor, topic: str, value: object) -> None:
    """Add a job to the cursor's transaction. It runs only if that commits."""
    insert = "INSERT INTO skein_outbox (topic, value) VALUES (%s, %s)"
    cursor.execute(insert, (topic, json.dumps(value)))


def relay_batch(database: psycopg.Connection, client: Client) -> int:
    """Delete each row only once the cluster has its job. Return the number of rows."""
    with database.transaction():
        rows = database.execute(PENDING).fetchall()
        for row_id, idempotency_key, topic, value in rows:
            try:
                client.produce(topic, value.encode(), idempotency_key=idempotency_key)
            except NotWritten as error:
                if error.status not in INVALID_JOB:
                    raise
                logging.error("row %d stays in the outbox: %s", row_id, error)
                update = "UPDATE skein_outbox SET error = %s WHERE id = %s"
                database.execute(update, (str(error), row_id))
            else:
                database.execute("DELETE FROM skein_outbox WHERE id = %s", (row_id,))
    return len(rows)


def relay(database_url: str, client: Client) -> None:
    with psycopg.connect(database_url, autocommit=True) as database:
        while True:
            relayed = relay_batch(database, client)
            if relayed == 0:
                time.sleep(0.2)


if __name__ == "__main__":
    skein = Client(os.environ.get("SKEIN_URL", "http://127.0.0.1:9250"))
    while True:
        try:
            relay(os.environ["DATABASE_URL"], skein)
        except (psycopg.OperationalError, SkeinError) as failure:
            logging.warning("retrying: %s", failure)
            time.sleep(1)
