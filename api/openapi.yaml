openapi: 3.1.0
info:
  title: Skein
  version: "1"
  summary: A durable, ordered message log over HTTP.
  description: |
    The Skein HTTP API. docs/reference/http.md has the statuses, the record formats and examples.

    Port 9250 serves every route except /metrics. Port 9251 also serves the produce routes. Port 9252 serves the
    consume routes with the defaults of PolarStreams, which docs/migrate/polarstreams.md describes. Port 9253
    serves /metrics and the health checks. All ports support HTTP/1.1 and HTTP/2
    with prior knowledge.

    Repeated and trailing slashes are ignored without a redirect. OPTIONS returns 200 with `Allow`, and HEAD
    behaves like GET without a body. An unsupported method gets 405 with `Allow`, an unknown path 404, and
    headers larger than 64 KiB 431.

    A request may send the `Skein-Cluster-Id` header returned by GET /v1/brokers. A broker in another cluster
    then rejects it without processing it (412, `Skein-Reason: cluster-mismatch`), as does a broker that has
    not joined a cluster yet (503).

    Fixed path segments may be singular or plural, and `messages` and `records` are interchangeable. Query
    parameter names ignore case, `_`, `-` and `.`, and common aliases such as `key` and `groupId` work.

    The aliases are `key` for `partitionKey`; `groupId` and `consumerGroup` for `group`; `consumer` for
    `consumerId`; `topics` for `topic`; `limit` and `maxPollRecords` for `maxRecords`; and `onNewGroup`, `from` and
    `autoOffsetReset` for each other. A trailing `[]` is ignored.

    A request gets 400, and has no effect, if it has an unknown query parameter, different values for a
    single-valued one, an unknown `Skein-` header, a near miss of one of its route's headers, such as
    `X-Idempotency-Key`, or a header in place of a parameter, such as `Partition-Key`. Some requests get a
    `Skein-Warning` response header instead: those to PolarStreams' routes on ports 9251 and 9252, to /v1/brokers,
    /status, /healthz, /metrics, /registry and /v3, and a produce request with `keepHeaders`. Even they get 400 if a
    write has `dryRun`, `validateOnly` or `preview`, or a DELETE has `topic` or `partition`. A stream accepts what
    EventSource polyfills add: `r`, `_`, `padding` and `evs_*`.

    A JSON object that repeats a field gets 400 on every route. So do two spellings of a field, where the route
    accepts both. Only a record's value may repeat a field.

    `Skein-Warning` also reports input that is valid but suspicious. A response has at most six warnings of 400 bytes.

    Bodies may be chunked. `deflate` may be zlib or raw, and `snappy` block or framed. JSON may have a byte order
    mark, or else a `charset` that browsers know, such as `ISO-8859-1`. Admin bodies are limited to 64 KiB, and HTTP/2 to 256
    concurrent requests per connection. Headers must arrive within 10 seconds and bodies within 2 minutes. Idle
    connections close after 2 minutes. Tokens of the ring are JSON strings because they need 64 bits.

    A body that has arrived waits up to 45 seconds for memory, and then gets 429. A client that gives up earlier
    can send its timeout in milliseconds as the header `Client-Timeout`, to get the 429 before then.

    After a rolling upgrade, a request for a new feature gets 409 until POST /v1/cluster/upgrade has raised the
    cluster's feature level. Queue routes report that level in the `Skein-Feature-Level` response header.

    A cross-origin browser request that changes state, including a group stream, gets 403 with `Skein-Reason:
    cross-origin` unless its origin is listed in allowed-origins (or, for streams, stream-origins). While the
    auth setting is not set, a request whose Host is neither an IP address nor localhost gets 403 with `foreign-host`.

    With authentication on, clients send an Authorization header or present a TLS client certificate; the
    header takes precedence. Health checks, /metrics and this document are public. Any other route may return
    429 with `Retry-After` and `Skein-Reason: throttled` for a rate quota or the login limit, or `connection-quota` after a
    successful login. See docs/deploy/security.md.
  license:
    name: Apache-2.0
    identifier: Apache-2.0
servers:
  - url: http://127.0.0.1:9250
    description: Discovery, admin, produce and consume routes.
  - url: http://127.0.0.1:9251
    description: Produce routes.
  - url: http://127.0.0.1:9252
    description: Consume routes for PolarStreams' clients.
  - url: http://127.0.0.1:9253
    description: Metrics.
security: [{}, { basic: [] }, { bearer: [] }]
tags:
  - name: produce
    description: Append records to topics.
  - name: consume
    description: Consume records in a consumer group, with offsets stored by the broker.
  - name: queues
    description: >-
      Work queues, whose workers lease single records. A queue has the ACLs of the group
      with its name. Receive, ack, nack and extend take each parameter in the query, a JSON object or a form, and
      reject unknown ones.
  - name: schedules
    description: >-
      Records that the cluster writes at set times, exactly one for each tick.
      A schedule has the ACLs of its topic. See docs/jobs/schedules.md.
  - name: read
    description: Read a partition without a group.
  - name: topics
    description: Create, describe, configure and delete topics.
  - name: groups
    description: Inspect and configure consumer groups, and reset or delete their offsets.
  - name: transactions
    description: Inspect and abort the transactions of Kafka producers.
  - name: schemas
    description: >-
      The API of Confluent's Schema Registry. Every error also has the fields `error_code` and `message`.
      With `schema-registry-url` the status is 501.
      Every route is also served under `/registry/contexts/{context}`, which selects a schema context.
  - name: lag
    description: Burrow-compatible consumer group status.
  - name: security
    description: Manage users, API tokens, ACLs and quotas. Needs credentials and `alter` on the cluster.
  - name: restore
    description: The requests of `broker restore`. They need credentials and `alter` on the cluster, and can be repeated.
  - name: cluster
    description: Brokers and their state.

paths:
  /v1/topic/{topic}/messages:
    parameters:
      - $ref: "#/components/parameters/Topic"
    post:
      operationId: produce
      tags: [produce]
      summary: Produce one or more records.
      description: |
        The media type and `split` determine how the body is divided into records. The request's key, headers
        and timestamp are the defaults for each record. Text formats may have a byte order mark, or else a
        `charset` that browsers know, such as UTF-16 or ISO-8859-1; they are stored as UTF-8.

        `traceparent` and `tracestate` become record headers. So do the attributes of a binary CloudEvent
        (`ce-id` becomes `ce_id`) and its `content-type`. CloudEvents may also be sent in structured or batch
        mode. The `partitionkey` of a CloudEvent is the default key.

        A request whose records need more than 2.625 times memory-budget (usually 168 MiB, about a million
        small records) gets 413. A request that cannot reserve its memory within 2 seconds gets 429.

        200 means that a quorum of replicas has written the records and, with flush=always, synced them to
        disk. After any 4xx status, 503 or 507, nothing was written. After 500 or 504 the outcome is unknown:
        retry with the same Idempotency-Key.

        NDJSON, JSON records and split bodies are converted to UTF-8 without a byte order mark. So is a single
        record with a JSON media type, if the result is valid JSON. Other bodies are unchanged. Undeclared Latin-1
        gets 400 in JSON records; in NDJSON and split bodies it is stored with a warning. Record header names that
        start with `__skein.` are reserved. docs/internals/formats.md has the rules for record batches.
        A string in the `values` of a plain JSON poll is ambiguous, and is rejected if it is produced again.
      parameters:
        - name: partitionKey
          in: query
          description: >-
            Record key, 1 to 255 bytes. Records with the same key stay in order. Without a key, the broker
            rotates through all partitions on port 9250, and through those that it leads on port 9251.
          schema: { type: string, maxLength: 255 }
        - name: partition
          in: query
          description: Target partition, regardless of record keys. Record batches require it or `batchPartitions`.
          schema: { type: integer, minimum: 0 }
        - name: expectedOffset
          in: query
          description: >-
            Store all records if the first gets this offset, and otherwise none (409). They must go to one
            partition. Not allowed with record batches.
          schema: { type: integer, format: int64, minimum: 0 }
        - name: batchPartitions
          in: query
          description: >-
            The partition of each record batch in the body: up to 256 numbers in ascending order, separated by commas.
            Requires `topicId`, producer IDs and `Accept: application/json`. Each batch gets one attempt, and the
            status is 200 even if some fail. Ranges are written concurrently, and the response waits for the slowest.
          schema: { type: string, pattern: "^[0-9]+(,[0-9]+)*$" }
        - name: timestamp
          in: query
          description: >-
            Record timestamp: RFC 3339, a date (UTC) or microseconds since the epoch. Defaults to now. A time
            outside the years 1990 to 2199 gets a Skein-Warning.
          schema:
            anyOf: [{ type: integer, format: int64, minimum: 0 }, { type: string }]
        - name: delay
          in: query
          description: >-
            Queues deliver the records this long after they are stored: a duration with a unit, such as `30s`, below
            the topic's retention. Sets the record header `skein-delay`. Consumer groups ignore it.
          schema: { type: string }
        - name: deliverAt
          in: query
          description: Instead of `delay`, a time in RFC 3339 or milliseconds since the epoch. Sets `skein-deliver-at`.
          schema: { type: string }
        - name: split
          in: query
          description: >-
            `lines` stores one record per non-blank line of any text, even under an NDJSON media type, `array` one per element of a JSON array,
            `json` one per value of concatenated JSON, and `none` the exact bytes of the body as one record. Not allowed
            with the vnd.skein and vnd.polar media types.
          schema: { type: string, enum: [lines, array, json, none] }
        - name: keyField
          in: query
          description: >-
            The field of each JSON value that becomes its key, unless the record has its own. A dot leads into a nested
            object or is part of a name. A record without a string, number or boolean of up to 255 bytes there gets
            `partitionKey`, or else no key and a warning.
          schema: { type: string, minLength: 1 }
        - $ref: "#/components/parameters/Schema"
        - $ref: "#/components/parameters/KeySchema"
        - $ref: "#/components/parameters/ProtoMessage"
        - $ref: "#/components/parameters/KeyProtoMessage"
        - name: topicId
          in: query
          description: >-
            The ID that the topic must have. A recreated topic gets 409 with `Skein-Reason: topic-changed`. A missing
            topic gets 404 and is not created.
          schema: { $ref: "#/components/schemas/UUID" }
        - name: keepHeaders
          in: query
          description: >-
            Request headers to store as record headers, separated by commas, such as a webhook's signature. Their
            names are lowercased. A body that is one record then keeps its exact bytes. `Authorization`,
            `Proxy-Authorization` and `Cookie` get 400. Unknown parameters are ignored with a warning, because some
            senders of webhooks add their own.
          schema: { type: string }
        - name: Placed-With
          in: header
          description: >-
            For record batches: the partition count by which the client has placed their keys, or 0 if it chooses
            partitions freely. A topic with `keepKeyOrder` rejects an earlier count with 409.
          schema: { type: integer, minimum: 0, maximum: 12288 }
        - name: Idempotency-Key
          in: header
          description: >-
            1 to 255 bytes. A retry with the same key and body writes nothing and returns the original
            response with Skein-Duplicate. By default, keys are remembered for 10 minutes
            (idempotency-window), unless the broker runs out of memory for them. Begin a key with `skein-` if it
            serves only the retries of one request, so that such keys leave room for the lasting ones.
          schema: { type: string, minLength: 1, maxLength: 255 }
        - name: Skein-Header
          in: header
          description: >-
            A record header, `name=value`. Repeatable, up to 100. `Skein-Header-NAME: value` does the same for clients
            that cannot repeat a header; NAME is lowercased. A name that differs from `skein-delay` or
            `skein-deliver-at` only in case gets 400.
          schema: { type: string }
        - name: Content-Encoding
          in: header
          description: Size limits apply both before and after decompression.
          schema: { type: string, enum: [identity, gzip, x-gzip, zstd, deflate, snappy, x-snappy-framed] }
      requestBody:
        required: true
        description: |
          Must not be empty, unless it is a CloudEvent. The body is limited by max-request-bytes (16 MiB) and each record by
          max-record-bytes (1 MiB). It is stored as one record, unless `split` is set or it has one of these types:

          - `application/x-ndjson`: one JSON value per line. Blank lines are skipped, and an invalid line rejects the
            request. Aliases include application/ndjson, application/jsonl and application/jsonlines.
          - `application/vnd.skein.records+json`: RecordInput objects, arrays of them, or poll and read responses,
            separated by any white space.
          - `application/vnd.kafka.json.v2+json`, `application/vnd.kafka.binary.v2+json` and their v1: the `records` of a
            Confluent REST Proxy request, each with a `key` and a `value` as JSON or in base64.
          - `application/cloudevents-batch+json`: a JSON array of structured CloudEvents.
          - `application/vnd.skein.recordbatch`: 1 to 64 concatenated record batches (magic 2) for each partition in
            the query. They are validated and stored without re-encoding. Batches with a producer ID (1 to 2^61-1),
            epoch and base sequence are deduplicated.
          - `application/vnd.polar.producer.frames`: records, each prefixed with its 4-byte big-endian length.
        content: # Generators send the first type, and cannot choose among several JSON types.
          application/json:
            schema: { $ref: "#/components/schemas/Value" }
          "*/*":
            schema: { type: string }
      responses:
        "200":
          description: The records were written, except for batches that have a BatchFailure.
          headers:
            Skein-Warning:
              description: Input that was accepted but is probably a mistake. Repeated up to 6 times.
              schema: { type: string }
            Skein-Duplicate:
              description: >-
                Present if the response is replayed for a repeated Idempotency-Key, or if all record batches
                were duplicates.
              schema: { type: string, const: "true" }
            Skein-Leader:
              description: >-
                Ordinal of the leader of the partition given in the query. Error responses also include it if
                the leader is known.
              schema: { type: string, pattern: "^[0-9]+$" }
          content:
            text/html:
              schema: { type: string, const: OK }
            application/json:
              schema:
                description: >-
                  Returned if `Accept` includes application/json. One receipt per record, or per record batch,
                  in request order.
                type: array
                items:
                  anyOf:
                    - { $ref: "#/components/schemas/Receipt" }
                    - { $ref: "#/components/schemas/BatchReceipt" }
                    - { $ref: "#/components/schemas/BatchFailure" }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "408": { $ref: "#/components/responses/Timeout" }
        "409":
          description: >-
            A batch's sequence precedes the producer's stored sequence and is not a known duplicate
            (Skein-Reason `stale-sequence`), `topicId` does not match (Skein-Reason `topic-changed`), the
            partition does not end at `expectedOffset` (Skein-Reason `offset-mismatch`; the problem's
            `highWatermark` is its end), or the topic is a mirror. Skein-Reason `partitions-added` means that
            `Placed-With` is outdated. The first batches may be stored even so: send each alone to find out.
          content:
            application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "422":
          description: The Idempotency-Key was already used for a different request. Nothing was written.
          content:
            application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
        "429": { $ref: "#/components/responses/Busy" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
        "507": { $ref: "#/components/responses/DiskFull" }

  /v1/topic/{topic}/writes:
    parameters:
      - $ref: "#/components/parameters/Topic"
    post:
      operationId: produceEach
      tags: [produce]
      summary: Produce records that each have their own outcome and idempotency key.
      description: |
        Client libraries use this to put concurrent calls into one request. Each write runs like a produce
        request with the body `[RECORD]` or `records`, so it can be repeated on either route if that text is the same.
        The response waits for the slowest write.
      parameters:
        - name: ordered
          in: query
          description: >-
            Keeps the order of writes with the same key, or without a key and with the same `partition`, through
            failures. If one fails with a status other than 400, 413 or 422, the later ones are not stored before it.
            Repeat the failed writes in order, before you send more for their keys.
          schema: { type: boolean, default: false }
        - name: batches
          in: query
          description: >-
            Allows writes with `records`. A request can have 16,384 records in total.
          schema: { type: boolean, default: false }
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: array
              maxItems: 128
              items: { $ref: "#/components/schemas/Write" }
      responses:
        "200":
          description: The outcome of each write, in request order. Any of them may have failed.
          content:
            application/json:
              schema:
                type: array
                items: { $ref: "#/components/schemas/WriteOutcome" }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "408": { $ref: "#/components/responses/Timeout" }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "429": { $ref: "#/components/responses/Busy" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }

  /v1/transactions:
    get:
      operationId: listTransactions
      tags: [transactions]
      summary: List Kafka transactions, without their partitions and groups.
      parameters:
        - name: state
          in: query
          description: With `all`, also the transactional ids that have no unfinished transaction.
          schema: { type: string, enum: [open, all], default: open }
      responses:
        "200":
          description: The transactions, sorted by id.
          content:
            application/json:
              schema:
                type: object
                required: [transactions]
                properties:
                  transactions:
                    type: array
                    items: { $ref: "#/components/schemas/KafkaTransaction" }
                additionalProperties: false
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "503": { $ref: "#/components/responses/Unavailable" }
    post:
      operationId: transact
      tags: [produce]
      summary: Write records to several topics and acknowledge a poll or a queue's records, exactly once.
      description: |
        Either all records are written and the poll is acknowledged, or nothing happens.
        Records follow the rules of a produce request, and those without a key go to one partition of their topic.
        A schema parameter applies to every topic, or with the prefix `TOPIC:` to one; it may then be repeated.

        After 200 or 202 the transaction is committed. After any 4xx status, 503 or 507, this request had no
        effect. After 500 or 504 the outcome is unknown: repeat the request at any broker, which is safe if it
        has `ack`, `receipt` or an Idempotency-Key.

        An invalid record gets 400 or 413 before any topic is created, and the error counts records from 1.
        Acknowledging a poll also acknowledges the earlier open responses from its broker.
      parameters:
        - name: consumerId
          in: query
          description: The consumer whose poll is acknowledged. Requires `ack`.
          schema: { type: string, minLength: 1, maxLength: 255 }
        - name: ack
          in: query
          description: The Skein-Poll-Id of the response to acknowledge. Requires `consumerId`.
          schema: { type: string, minLength: 1, maxLength: 255 }
        - name: queue
          in: query
          description: The queue whose records are acknowledged, instead of `consumerId`.
          schema: { type: string, minLength: 1, maxLength: 255 }
        - name: position
          in: query
          description: >-
            `TOPIC/PARTITION:OFFSET`, with `ack`. Acknowledges only that partition's records below the offset, or only
            the last of them if it is a redelivery. The rest of the poll stays open.
          schema: { type: string }
        - name: receipt
          in: query
          description: >-
            The receipts of those records. Requires `queue`. Since proxies limit URLs, the body can instead start with
            the line `{"receipts":["RECEIPT"]}`.
          schema: { type: array, maxItems: 500, items: { type: string } }
        - $ref: "#/components/parameters/Schema"
        - $ref: "#/components/parameters/KeySchema"
        - $ref: "#/components/parameters/ProtoMessage"
        - $ref: "#/components/parameters/KeyProtoMessage"
        - name: Idempotency-Key
          in: header
          description: >-
            1 to 255 bytes. For idempotency-window after the transaction completes, a request with the same key
            and content gets the first result with Skein-Duplicate. Without it, the poll id serves as the key.
          schema: { type: string, minLength: 1, maxLength: 255 }
        - name: Skein-Header
          in: header
          description: A header for every record, `name=value`. Repeatable, up to 100.
          schema: { type: string }
        - name: Content-Encoding
          in: header
          description: Size limits apply both before and after decompression.
          schema: { type: string, enum: [identity, gzip, x-gzip, zstd, deflate, snappy, x-snappy-framed] }
      requestBody:
        description: Up to 4 MiB, for up to 1,000 partitions. It may be empty with `ack`.
        content:
          application/json:
            schema: { type: array, items: { $ref: "#/components/schemas/RecordInput" } }
          "*/*":
            schema:
              description: >-
                RecordInput objects or arrays of them, separated by any white space. Multipart bodies and the other
                record encodings get 400.
              type: string
      responses:
        "200":
          description: The records are written and the poll is acknowledged.
          headers:
            Skein-Duplicate:
              description: Present if an earlier request committed the transaction.
              schema: { type: string, const: "true" }
          content:
            application/json: { schema: { $ref: "#/components/schemas/TransactionResult" } }
        "202":
          description: >-
            The transaction is committed, but a partition has been unavailable for 5 seconds. The cluster completes
            it. Until then the group gets no records from the polled partitions.
          headers:
            Skein-Duplicate:
              description: Present if an earlier request committed the transaction.
              schema: { type: string, const: "true" }
          content:
            application/json: { schema: { $ref: "#/components/schemas/TransactionResult" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "408": { $ref: "#/components/responses/Timeout" }
        "409":
          description: >-
            The consumer no longer holds all records of the poll, or is not registered (Skein-Reason `poll-lost`):
            poll again. With `queue`, a lease was lost (`lease-lost`).
          content:
            application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "422":
          description: The Idempotency-Key or the poll belongs to a transaction with other content.
          content:
            application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
        "429": { $ref: "#/components/responses/Busy" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
        "507": { $ref: "#/components/responses/DiskFull" }

  /v1/queues/{queue}/receive:
    parameters:
      - $ref: "#/components/parameters/Queue"
    post:
      operationId: receive
      tags: [queues]
      summary: Lease records from a queue.
      description: >-
        Creates the queue, or adds the topic to it, if necessary, which needs `write` or `alter` on the topic.
        The topic must exist. No other worker gets a record during its lease.
        Unless it is acknowledged, it is delivered again afterwards. If the queue is deleted
        or loses the topic while the request waits, it gets 404 with Skein-Reason `unknown-queue`.
      parameters:
        - name: topic
          in: query
          required: true
          description: >-
            The topic to receive from. For priorities, name up to eight, highest first: separated by commas, in
            repeated parameters, or in the array `topics` of a JSON body. The response has records of the first that
            has any. If there are several, one of them must exist. The others are added to the
            queue too, and passed over with a `Skein-Warning` until they appear.
          schema: { type: string }
        - name: maxRecords
          in: query
          description: Maximum number of records in the response.
          schema: { type: integer, minimum: 1, maximum: 1000, default: 1 }
        - $ref: "#/components/parameters/MaxBytes"
        - $ref: "#/components/parameters/Wait"
        - $ref: "#/components/parameters/Lease"
        - $ref: "#/components/parameters/Decode"
        - $ref: "#/components/parameters/Raw"
        - name: Skein-Worker
          in: header
          description: >-
            The name under which jobs and lists show this worker, percent-encoded. It is cut to 128 bytes. The
            default is the client's IP address.
          schema: { type: string }
        - name: create
          in: query
          description: With false, a queue that does not exist or lacks the topic gets 404.
          schema: { type: boolean, default: true }
        - name: ack
          in: query
          description: >-
            Receipts to acknowledge first; in a JSON body, the array `acks`. The request then ignores `wait`. After an
            error they may or may not be applied, and can be repeated.
          schema: { type: array, maxItems: 500, items: { type: string } }
        - name: Prefer
          in: header
          description: With `respond-async`, slow acks hold back the response for at most 500 ms. See `Preference-Applied`.
          schema: { type: string }
      responses:
        "200":
          description: The leased records.
          headers:
            Skein-Lease-Ms: { description: The duration of the leases., schema: { type: integer } }
            Skein-Suspect:
              description: The only record may have crashed earlier workers. Run it while no other job is running.
              schema: { type: string, const: "true" }
            Skein-Suspect-Ms:
              description: How long that record needs to run alone, at most an hour. Without this header, allow it two leases.
              schema: { type: integer }
            Skein-At-Most-Once:
              description: The queue has `maxDeliveries` 1. Once a job has started, do not extend it with `started=false`, and count its nack if you interrupt it.
              schema: { type: string, const: "true" }
            Skein-Created: { $ref: "#/components/headers/QueueCreated" }
            Skein-Lost-Acks: { $ref: "#/components/headers/LostAcks" }
            Preference-Applied: { $ref: "#/components/headers/AcksPending" }
          content:
            application/json:
              schema: { type: array, items: { $ref: "#/components/schemas/QueueRecord" } }
        "204":
          description: No record was ready within `wait`. `Skein-Warning` reports a paused queue.
          headers:
            Skein-Created: { $ref: "#/components/headers/QueueCreated" }
            Skein-Lost-Acks: { $ref: "#/components/headers/LostAcks" }
            Preference-Applied: { $ref: "#/components/headers/AcksPending" }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "409": { $ref: "#/components/responses/QueueConflict" }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "429": { $ref: "#/components/responses/Busy" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
        "507": { $ref: "#/components/responses/DiskFull" }

  /v1/queues/{queue}/ack:
    parameters:
      - $ref: "#/components/parameters/Queue"
    post:
      operationId: ackRecords
      tags: [queues]
      summary: Acknowledge leased records.
      description: >-
        The records are not delivered again. Repeating the request is harmless. Success means that a record is
        settled, possibly by an earlier request. A dead record's lease is reported as lost while its partition's
        leader remembers it: for the last 256 deaths since that leader started. So long after its lease, or after a
        failover, a settled record may be a dead letter.
      parameters:
        - $ref: "#/components/parameters/QueueReceipt"
      requestBody:
        required: false
        content:
          application/json: { schema: { $ref: "#/components/schemas/QueueAck" } }
      responses:
        "200":
          description: Some leases were lost. The request applied to the others.
          content:
            application/json: { schema: { $ref: "#/components/schemas/LostReceipts" } }
        "204": { description: All the records are settled. }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "409": { $ref: "#/components/responses/QueueConflict" }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "429": { $ref: "#/components/responses/Busy" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
        "507": { $ref: "#/components/responses/DiskFull" }

  /v1/queues/{queue}/nack:
    parameters:
      - $ref: "#/components/parameters/Queue"
    post:
      operationId: nackRecords
      tags: [queues]
      summary: Report that leased records have failed.
      description: Each is delivered again after a delay, or dead-lettered after `maxDeliveries`. Repeating the request is harmless.
      parameters:
        - $ref: "#/components/parameters/QueueReceipt"
        - { name: delay, in: query, description: As in the body., schema: { type: string } }
        - { name: reason, in: query, description: As in the body., schema: { type: string } }
        - { name: dead, in: query, description: As in the body., schema: { type: boolean } }
        - { name: count, in: query, description: As in the body., schema: { type: boolean } }
        - { name: location, in: query, description: As in the body., schema: { type: string } }
        - { name: trace, in: query, description: As in the body., schema: { type: string } }
      requestBody:
        required: false
        content:
          application/json: { schema: { $ref: "#/components/schemas/QueueNack" } }
      responses:
        "200":
          description: Some leases were lost. The request applied to the others.
          content:
            application/json: { schema: { $ref: "#/components/schemas/LostReceipts" } }
        "204": { description: The request applied to all receipts. }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "409": { $ref: "#/components/responses/QueueConflict" }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "429": { $ref: "#/components/responses/Busy" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
        "507": { $ref: "#/components/responses/DiskFull" }

  /v1/queues/{queue}/extend:
    parameters:
      - $ref: "#/components/parameters/Queue"
    post:
      operationId: extendLeases
      tags: [queues]
      summary: Move the deadline of leases.
      description: A lease can be extended even after its deadline, until its record is delivered again.
      parameters:
        - $ref: "#/components/parameters/QueueReceipt"
        - $ref: "#/components/parameters/Lease"
        - { name: started, in: query, description: As in the body., schema: { type: boolean } }
      requestBody:
        required: false
        content:
          application/json: { schema: { $ref: "#/components/schemas/QueueExtend" } }
      responses:
        "200":
          description: Some leases were lost. The request applied to the others.
          content:
            application/json: { schema: { $ref: "#/components/schemas/LostReceipts" } }
        "204": { description: The request applied to all receipts. }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "409": { $ref: "#/components/responses/QueueConflict" }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "429": { $ref: "#/components/responses/Busy" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
        "507": { $ref: "#/components/responses/DiskFull" }

  /v1/queues:
    get:
      operationId: listQueues
      tags: [queues]
      summary: List queues with their settings and counts.
      responses:
        "200":
          description: The queues by name, without their partitions.
          content:
            application/json: { schema: { $ref: "#/components/schemas/QueueList" } }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "409": { $ref: "#/components/responses/QueueConflict" }
        "429": { $ref: "#/components/responses/Busy" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /v1/queues/{queue}:
    parameters:
      - $ref: "#/components/parameters/Queue"
    get:
      operationId: describeQueue
      tags: [queues]
      summary: Get a queue's settings and counts.
      description: Fails with 503 while one of its partitions has no leader.
      responses:
        "200":
          description: The queue.
          content:
            application/json: { schema: { $ref: "#/components/schemas/QueueStatus" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "409": { $ref: "#/components/responses/QueueConflict" }
        "429": { $ref: "#/components/responses/Busy" }
        "503": { $ref: "#/components/responses/Unavailable" }
    put:
      operationId: createQueue
      tags: [queues]
      summary: Create a queue, unless it exists with these settings.
      requestBody:
        required: false
        content:
          application/json: { schema: { $ref: "#/components/schemas/QueueChange" } }
      responses:
        "200":
          description: The queue already exists.
          content:
            application/json: { schema: { $ref: "#/components/schemas/Queue" } }
        "201":
          description: The queue was created.
          content:
            application/json: { schema: { $ref: "#/components/schemas/Queue" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "409": { $ref: "#/components/responses/QueueConflict" }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "429": { $ref: "#/components/responses/Busy" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
        "507": { $ref: "#/components/responses/DiskFull" }
    patch:
      operationId: patchQueue
      tags: [queues]
      summary: Change a queue's settings or topics.
      description: Omitted fields are unchanged, and null restores a setting's default.
      requestBody:
        required: true
        content:
          application/json: { schema: { $ref: "#/components/schemas/QueueChange" } }
      responses:
        "200":
          description: The changed queue.
          content:
            application/json: { schema: { $ref: "#/components/schemas/Queue" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "409": { $ref: "#/components/responses/QueueConflict" }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "429": { $ref: "#/components/responses/Busy" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
        "507": { $ref: "#/components/responses/DiskFull" }
    delete:
      operationId: deleteQueue
      tags: [queues]
      summary: Delete a queue with its leases and progress.
      description: The topics keep their records. The next receive creates the queue again. If it had finished jobs that are still retained, it must be created with `from`.
      responses:
        "204": { description: The queue was deleted. }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "409": { $ref: "#/components/responses/QueueConflict" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "429": { $ref: "#/components/responses/Busy" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
        "507": { $ref: "#/components/responses/DiskFull" }

  /v1/queues/{queue}/records:
    parameters:
      - $ref: "#/components/parameters/Queue"
    get:
      operationId: listQueueRecords
      tags: [queues]
      summary: List the oldest unsettled records that a queue has examined.
      description: Topics that the caller may not describe are left out. If that is all of them, the response is 403.
      parameters:
        - { name: state, in: query, description: List only this state., schema: { $ref: "#/components/schemas/QueueState" } }
        - { name: limit, in: query, description: Maximum number of records., schema: { type: integer, minimum: 1, maximum: 1000, default: 100 } }
      responses:
        "200":
          description: The records, without their content. `reason` needs `read` on the record's topic.
          content:
            application/json: { schema: { $ref: "#/components/schemas/QueueEntryList" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "409": { $ref: "#/components/responses/QueueConflict" }
        "429": { $ref: "#/components/responses/Busy" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /v1/queues/{queue}/jobs:
    parameters:
      - $ref: "#/components/parameters/Queue"
    get:
      operationId: listJobs
      tags: [queues]
      summary: List the jobs of a queue, by topic, partition and offset.
      description: >-
        A page can be short or empty and still have `next`. Topics that the caller may not read are left out.
      parameters:
        - name: state
          in: query
          description: >-
            List only this state; by default, all unfinished jobs. `retrying` selects the unfinished jobs that have
            failed before. `running`, `delayed` and `completed` stand for `leased`, `waiting` and `acked`.
            `all` selects every job, and `recent` those whose deliveries ended last, newest first.
          schema: { type: string, examples: [ready, leased, waiting, blocked, held, retrying, acked, canceled, replaced, dead, all, recent] }
        - { name: topic, in: query, description: List only this topic., schema: { type: string } }
        - { name: after, in: query, description: "The `next` of the previous page, or the id of the last job.", schema: { type: string } }
        - { name: limit, in: query, description: Maximum number of jobs., schema: { type: integer, minimum: 1, maximum: 1000, default: 100 } }
        - { name: records, in: query, description: Include the records of up to 64 KiB., schema: { type: boolean, default: false } }
        - $ref: "#/components/parameters/Decode"
        - $ref: "#/components/parameters/Raw"
      responses:
        "200":
          description: A page of jobs.
          content:
            application/json: { schema: { $ref: "#/components/schemas/JobPage" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "409": { $ref: "#/components/responses/QueueConflict" }
        "429": { $ref: "#/components/responses/Busy" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /v1/queues/{queue}/jobs/{id}:
    parameters:
      - $ref: "#/components/parameters/Queue"
      - $ref: "#/components/parameters/JobID"
    get:
      operationId: getJob
      tags: [queues]
      summary: Get the state and the record of a job.
      description: An id that names no job of the queue gets 404 with Skein-Reason `unknown-job`.
      parameters:
        - name: wait
          in: query
          description: >-
            How long to wait for the job to finish: a duration (500ms, 10s) or integer milliseconds. The default is
            0, and the limit max-poll-wait (30s). The response can come earlier, so check its `state`, and repeat
            the request at most once a second.
          schema: { type: string }
        - $ref: "#/components/parameters/Decode"
        - $ref: "#/components/parameters/Raw"
      responses:
        "200":
          description: The job.
          content:
            application/json: { schema: { $ref: "#/components/schemas/Job" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "409": { $ref: "#/components/responses/QueueConflict" }
        "410": { $ref: "#/components/responses/JobGone" }
        "429": { $ref: "#/components/responses/Busy" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /v1/queues/{queue}/jobs/{id}/cancel:
    parameters:
      - $ref: "#/components/parameters/Queue"
      - $ref: "#/components/parameters/JobID"
    post:
      operationId: cancelJob
      tags: [queues]
      summary: Cancel a job.
      description: >-
        After status 200, no worker receives the job unless it is retried or the queue is rewound. Safe to repeat.
        Status 409 has Skein-Reason `job-running` or `job-finished`, and the member `job`.
      parameters:
        - name: force
          in: query
          description: >-
            Also cancel a leased job, whose worker then loses the lease. It has no effect on a job that a
            transaction, a Kafka consumer or a webhook has.
          schema: { type: boolean, default: false }
      responses:
        "200":
          description: The job.
          content:
            application/json: { schema: { $ref: "#/components/schemas/Job" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "409": { $ref: "#/components/responses/QueueConflict" }
        "410": { $ref: "#/components/responses/JobGone" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "429": { $ref: "#/components/responses/Busy" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }

  /v1/queues/{queue}/jobs/{id}/retry:
    parameters:
      - $ref: "#/components/parameters/Queue"
      - $ref: "#/components/parameters/JobID"
    post:
      operationId: retryJob
      tags: [queues]
      summary: Run a job now, or at another time.
      description: >-
        An unfinished job gets the new due time. A finished job starts again, with no deliveries. A dead job's
        letter is closed, unless the dead-letter topic is unavailable. A leased job
        gets 409 with Skein-Reason `job-running`. After status 504, get the job before you repeat the request,
        or it may run twice. With `ordering: latest`, a finished job runs only if its key has no later job that
        is not canceled. Otherwise a dead or replaced job is returned as `replaced`, and any other gets 409 with
        `job-finished`. It also gets 409 if partitions were added since it was stored.
      parameters:
        - { name: delay, in: query, description: "How long the job waits, such as `10m`.", schema: { type: string } }
        - { name: deliverAt, in: query, description: "When the job is due: RFC 3339, or Unix milliseconds.", schema: { type: string } }
      responses:
        "200":
          description: The job.
          content:
            application/json: { schema: { $ref: "#/components/schemas/Job" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "409": { $ref: "#/components/responses/QueueConflict" }
        "410": { $ref: "#/components/responses/JobGone" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "429": { $ref: "#/components/responses/Busy" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }

  /v1/queues/{queue}/purge:
    parameters:
      - $ref: "#/components/parameters/Queue"
    post:
      operationId: purgeQueue
      tags: [queues]
      summary: Cancel the backlog of a queue.
      description: >-
        Cancels the jobs that are due for their first delivery when the request starts. Leased jobs
        continue. It reads the whole backlog, so allow it time. After status 504 it may have canceled some jobs,
        and can be repeated.
      parameters:
        - { name: topic, in: query, description: Purge only this topic., schema: { type: string } }
        - { name: scheduled, in: query, description: Also cancel the jobs whose delay has not ended., schema: { type: boolean, default: false } }
        - { name: retrying, in: query, description: "Also cancel the jobs that were delivered before, or that somebody has retried.", schema: { type: boolean, default: false } }
        - { name: dryRun, in: query, description: Only count the jobs., schema: { type: boolean, default: false } }
        - name: snapshot
          in: query
          description: From a dry run. Only jobs that it has counted are canceled, and the counts of kept jobs are then lower bounds. After a seek back, the request can get 409. Send a long one as a field of a JSON body.
          schema: { type: string }
      responses:
        "200":
          description: The counts.
          content:
            application/json: { schema: { $ref: "#/components/schemas/Purge" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "409": { $ref: "#/components/responses/QueueConflict" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "429": { $ref: "#/components/responses/Busy" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }

  /v1/queues/{queue}/workers:
    parameters:
      - $ref: "#/components/parameters/Queue"
    get:
      operationId: listWorkers
      tags: [queues]
      summary: List the workers that have jobs, or have asked for some in the last 30 seconds.
      responses:
        "200":
          description: The workers, by name.
          content:
            application/json: { schema: { $ref: "#/components/schemas/WorkerList" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "409": { $ref: "#/components/responses/QueueConflict" }
        "429": { $ref: "#/components/responses/Busy" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /v1/queues/{queue}/activity:
    parameters:
      - $ref: "#/components/parameters/Queue"
    get:
      operationId: getQueueActivity
      tags: [queues]
      summary: Get a queue's throughput, waits and run times for the last hour.
      description: Brokers keep these in memory. Topics that the caller may not describe are left out. If that is all of them, the response is 403.
      responses:
        "200":
          description: The last 60 minutes.
          content:
            application/json: { schema: { $ref: "#/components/schemas/QueueActivity" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "409": { $ref: "#/components/responses/QueueConflict" }
        "429": { $ref: "#/components/responses/Busy" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /v1/queues/{queue}/dead-letters:
    parameters:
      - $ref: "#/components/parameters/Queue"
      - $ref: "#/components/parameters/DeadLetterID"
      - $ref: "#/components/parameters/DeadLetterError"
      - $ref: "#/components/parameters/FailureLocation"
      - $ref: "#/components/parameters/DeadLetterAfter"
      - $ref: "#/components/parameters/DeadLetterTopic"
    get:
      operationId: listDeadLetters
      tags: [queues]
      summary: List a queue's open dead letters, with their payloads.
      description: |
        A letter is open until it is retried or discarded. Pages follow the partitions of the dead-letter topic, and each
        is sorted by `diedAt`. Needs `read` on the dead-letter topic.
      parameters:
        - { name: limit, in: query, description: Maximum number of letters., schema: { type: integer, minimum: 1, maximum: 1000, default: 100 } }
        - { name: raw, in: query, description: "Return values as text or base64, never as embedded JSON.", schema: { type: boolean } }
      responses:
        "200":
          description: A page, which may be empty although it has `next`.
          content:
            application/json: { schema: { $ref: "#/components/schemas/DeadLetterList" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "409": { $ref: "#/components/responses/QueueConflict" }
        "429": { $ref: "#/components/responses/Busy" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /v1/queues/{queue}/dead-letters/errors:
    parameters:
      - $ref: "#/components/parameters/Queue"
      - $ref: "#/components/parameters/DeadLetterID"
      - $ref: "#/components/parameters/DeadLetterError"
      - $ref: "#/components/parameters/FailureLocation"
      - $ref: "#/components/parameters/DeadLetterAfter"
      - $ref: "#/components/parameters/DeadLetterTopic"
    get:
      operationId: countDeadLetters
      tags: [queues]
      summary: Count a queue's open dead letters by error.
      description: Needs `read` on the dead-letter topic.
      parameters:
        - { name: byLocation, in: query, description: Divide each group by location., schema: { type: boolean } }
      responses:
        "200":
          description: The counts. With `next`, add those of the following responses.
          content:
            application/json: { schema: { $ref: "#/components/schemas/DeadLetterCounts" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "409": { $ref: "#/components/responses/QueueConflict" }
        "429": { $ref: "#/components/responses/Busy" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /v1/queues/{queue}/dead-letters/retry:
    parameters:
      - $ref: "#/components/parameters/Queue"
      - $ref: "#/components/parameters/DeadLetterID"
      - $ref: "#/components/parameters/DeadLetterError"
      - $ref: "#/components/parameters/FailureLocation"
      - $ref: "#/components/parameters/DeadLetterAfter"
      - $ref: "#/components/parameters/DeadLetterTopic"
    post:
      operationId: retryDeadLetters
      tags: [queues]
      summary: Run dead jobs again, and close their letters.
      description: |
        Select letters by id, by error, or with `all`. A job keeps its id, starts with no deliveries, and runs outside key
        order. The action covers the letters that existed at its first request. Repeat the request with `after` until the
        response has no `next`. Repeating it after an error loses no job.

        If a job's record is gone, the letter's copy is appended to the job's topic as a new job. The topic's other queues
        pass over it, but its consumer groups receive it.

        Needs `read` and `write` on the dead-letter topic, and `read` on the jobs' topics. A copy also needs `write` on
        those; without it, the letter is skipped as `gone`.
      parameters:
        - { name: all, in: query, description: As in the body., schema: { type: boolean } }
        - { name: dryRun, in: query, description: As in the body., schema: { type: boolean } }
        - { name: produce, in: query, description: As in the body., schema: { type: boolean } }
        - { name: onlyThisQueue, in: query, description: As in the body., schema: { type: boolean } }
      requestBody:
        required: false
        content:
          application/json: { schema: { $ref: "#/components/schemas/DeadLetterRetry" } }
      responses:
        "200":
          description: What this request did, or would do.
          content:
            application/json: { schema: { $ref: "#/components/schemas/DeadLetterResult" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "409": { $ref: "#/components/responses/QueueConflict" }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "429": { $ref: "#/components/responses/Busy" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
        "507": { $ref: "#/components/responses/DiskFull" }

  /v1/queues/{queue}/dead-letters/discard:
    parameters:
      - $ref: "#/components/parameters/Queue"
      - $ref: "#/components/parameters/DeadLetterID"
      - $ref: "#/components/parameters/DeadLetterError"
      - $ref: "#/components/parameters/FailureLocation"
      - $ref: "#/components/parameters/DeadLetterAfter"
      - $ref: "#/components/parameters/DeadLetterTopic"
    post:
      operationId: discardDeadLetters
      tags: [queues]
      summary: Close dead letters without running their jobs.
      description: |
        Selection and cursors work as for a retry. The letters stay in the dead-letter topic, unless that has a
        retention. Needs `read` and `write` on that topic.
      parameters:
        - { name: all, in: query, description: As in the body., schema: { type: boolean } }
        - { name: dryRun, in: query, description: As in the body., schema: { type: boolean } }
      requestBody:
        required: false
        content:
          application/json: { schema: { $ref: "#/components/schemas/DeadLetterDiscard" } }
      responses:
        "200":
          description: What this request did, or would do.
          content:
            application/json: { schema: { $ref: "#/components/schemas/DeadLetterResult" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "409": { $ref: "#/components/responses/QueueConflict" }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "429": { $ref: "#/components/responses/Busy" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
        "507": { $ref: "#/components/responses/DiskFull" }

  /v1/schedules:
    get:
      operationId: listSchedules
      tags: [schedules]
      summary: List the schedules whose topics the caller may describe.
      description: Fails with 503 while a coordinator is unavailable.
      parameters:
        - { name: topic, in: query, description: List only the schedules of this topic., schema: { type: string } }
        - { name: after, in: query, description: The `next` of the previous page., schema: { type: string } }
        - { name: outcomes, in: query, description: "Also look up the recent jobs. A page then has at most 100 schedules.", schema: { type: boolean, default: false } }
        - { name: limit, in: query, description: Maximum number of schedules., schema: { type: integer, minimum: 1, maximum: 1000, default: 1000 } }
      responses:
        "200":
          description: A page of schedules, by name.
          content:
            application/json: { schema: { $ref: "#/components/schemas/ScheduleList" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "409": { $ref: "#/components/responses/ScheduleConflict" }
        "429": { $ref: "#/components/responses/Busy" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /v1/schedules/{name}/run:
    post:
      operationId: runSchedule
      tags: [schedules]
      summary: Write a schedule's record now.
      description: >-
        It ignores a pause and `skipIfUnfinished`, and leaves the next run as it is. Repeating it after a 504 can write a
        second record. It needs `write` on the topic, and the permissions of a pause.
      parameters:
        - { name: name, in: path, required: true, description: The schedule's name., schema: { type: string } }
      responses:
        "202":
          description: The request is stored, and its record is written once.
          content:
            application/json:
              schema:
                type: object
                properties:
                  jobId: { type: string, description: Absent if the record was not written within three seconds. }
                additionalProperties: false
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/ScheduleNotFound" }
        "409": { $ref: "#/components/responses/ScheduleConflict" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "429": { $ref: "#/components/responses/Busy" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }

  /v1/schedules/{name}:
    parameters:
      - { name: name, in: path, required: true, description: "The schedule's name: 1 to 255 bytes.", schema: { type: string } }
    get:
      operationId: describeSchedule
      tags: [schedules]
      summary: Get a schedule with its last and next runs.
      parameters:
        - { name: outcomes, in: query, description: "Also look up the recent jobs.", schema: { type: boolean, default: false } }
      responses:
        "200":
          description: The schedule.
          content:
            application/json: { schema: { $ref: "#/components/schemas/Schedule" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/ScheduleNotFound" }
        "409": { $ref: "#/components/responses/ScheduleConflict" }
        "429": { $ref: "#/components/responses/Busy" }
        "503": { $ref: "#/components/responses/Unavailable" }
    put:
      operationId: putSchedule
      tags: [schedules]
      summary: Create or replace a schedule.
      description: >-
        Repeating a request changes nothing, so it is safe after a 504 and at every start of an application. The next
        run moves only if `every`, `cron` or `timeZone` changes. A missing topic is created as by a produce request.
        A schema parameter converts the record once, now. It needs `write` on the topic; replacing another principal's
        schedule also needs `alter` on its topic, unless that principal may no longer write there.
      parameters:
        - $ref: "#/components/parameters/Schema"
        - $ref: "#/components/parameters/KeySchema"
        - $ref: "#/components/parameters/ProtoMessage"
        - $ref: "#/components/parameters/KeyProtoMessage"
      requestBody:
        required: true
        content:
          application/json: { schema: { $ref: "#/components/schemas/ScheduleDefinition" } }
      responses:
        "200":
          description: The schedule existed, and has this definition now.
          content:
            application/json: { schema: { $ref: "#/components/schemas/Schedule" } }
        "201":
          description: The schedule was created.
          content:
            application/json: { schema: { $ref: "#/components/schemas/Schedule" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/ScheduleNotFound" }
        "409": { $ref: "#/components/responses/ScheduleConflict" }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "429": { $ref: "#/components/responses/Busy" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
    patch:
      operationId: pauseSchedule
      tags: [schedules]
      summary: Pause or resume a schedule.
      description: The ticks of a pause are skipped. It needs `alter` on the topic, or `write` for the schedule's creator.
      requestBody:
        required: true
        content:
          application/json:
            schema: { type: object, required: [paused], properties: { paused: { type: boolean } }, additionalProperties: false }
      responses:
        "200":
          description: The schedule.
          content:
            application/json: { schema: { $ref: "#/components/schemas/Schedule" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/ScheduleNotFound" }
        "409": { $ref: "#/components/responses/ScheduleConflict" }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "429": { $ref: "#/components/responses/Busy" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
    delete:
      operationId: deleteSchedule
      tags: [schedules]
      summary: Delete a schedule.
      description: A tick that has already fired is still written. It needs the permissions of a pause.
      responses:
        "204": { description: The schedule was deleted. }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/ScheduleNotFound" }
        "409": { $ref: "#/components/responses/ScheduleConflict" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "429": { $ref: "#/components/responses/Busy" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }

  /v1/consumer/register:
    put:
      operationId: register
      tags: [consume]
      summary: Join a consumer group.
      description: |
        A consumer sends its ID in every request, over any connection. It is removed after
        consumer-idle-timeout (2 minutes) of inactivity. Consumer IDs are unique within a group, and across the
        groups of a principal.
        Registration is safe to repeat. JSON fields follow the rules for query parameters.

        `onNewGroup` sets where the group starts on partitions without a committed offset: the oldest record
        (earliest, the default) or the end (latest). The starting offsets are resolved and stored when the group first
        subscribes to a topic.

        Registering again redelivers uncommitted records, unless the next `ack` names them. An id that has
        another group or other topics gets 400, a registration beyond the consumer limit 429, and one at a broker
        that cannot reach a majority 503.
      parameters:
        - $ref: "#/components/parameters/RegisterConsumerID"
        - $ref: "#/components/parameters/RegisterGroup"
        - $ref: "#/components/parameters/RegisterTopic"
        - $ref: "#/components/parameters/OnNewGroup"
        - $ref: "#/components/parameters/IdleTimeout"
        - $ref: "#/components/parameters/RegisterAckMode"
        - $ref: "#/components/parameters/RegisterFrom"
        - $ref: "#/components/parameters/RegisterGroupID"
      requestBody: { $ref: "#/components/requestBodies/ConsumerInfo" }
      responses:
        "200": { $ref: "#/components/responses/Registered" }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "429": { $ref: "#/components/responses/Busy" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
        "507": { $ref: "#/components/responses/DiskFull" }
    post:
      operationId: registerByPost
      tags: [consume]
      summary: Join a consumer group.
      description: Equivalent to PUT.
      parameters:
        - $ref: "#/components/parameters/RegisterConsumerID"
        - $ref: "#/components/parameters/RegisterGroup"
        - $ref: "#/components/parameters/RegisterTopic"
        - $ref: "#/components/parameters/OnNewGroup"
        - $ref: "#/components/parameters/IdleTimeout"
        - $ref: "#/components/parameters/RegisterAckMode"
        - $ref: "#/components/parameters/RegisterFrom"
        - $ref: "#/components/parameters/RegisterGroupID"
      requestBody: { $ref: "#/components/requestBodies/ConsumerInfo" }
      responses:
        "200": { $ref: "#/components/responses/Registered" }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "429": { $ref: "#/components/responses/Busy" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
        "507": { $ref: "#/components/responses/DiskFull" }

  /v1/consumer/poll:
    post:
      operationId: poll
      tags: [consume]
      summary: Poll for records.
      description: |
        Start with `ack=none`, which commits nothing and redelivers unacknowledged records. After processing a
        response, send its `pollId` as `ack`, which commits it. After a lost response, repeat the request,
        and its records are delivered again. A poll without `ack` gets 400 while the consumer has records that
        it has neither acknowledged nor nacked.

        Parameters other than `consumerId` may also be sent in a JSON or form body; the query takes precedence.
      parameters:
        - $ref: "#/components/parameters/ConsumerID"
        - name: format
          in: query
          required: true
          description: >-
            Selects application/vnd.skein.poll+json, which has the poll id in its body. A client that reads
            Skein-Poll-Id may omit it. The first media type in `Accept` then selects the encoding, and the default
            is application/vnd.skein.records+json. Only port 9252 serves application/json, which has no keys or
            headers. Port 9250 takes the next type of the list that it serves, and otherwise responds with 400.
          schema: { type: string, enum: [json] }
        - $ref: "#/components/parameters/Wait"
        - $ref: "#/components/parameters/MaxBytes"
        - $ref: "#/components/parameters/MaxRecords"
        - $ref: "#/components/parameters/Ack"
        - $ref: "#/components/parameters/Ahead"
        - name: pause
          in: query
          description: >-
            Up to 1,000 partitions to leave out, as `TOPIC/PARTITION`, separated by commas.
          schema: { type: array, items: { type: string } }
        - $ref: "#/components/parameters/Decode"
        - $ref: "#/components/parameters/Raw"
        - $ref: "#/components/parameters/Chunks"
        - $ref: "#/components/parameters/Local"
        - name: Skein-Verify
          in: header
          description: >-
            With `client` and the recordbatch encoding, the broker may send batches without verifying them. The
            client must verify them, and omit this header after a mismatch. Other values are ignored. See
            docs/internals/formats.md.
          schema: { type: string, example: client }
        - name: Poll-Min-Turn
          in: header
          description: >-
            The partitions that have a backlog share a response. Each gets at least this many records before the
            next one's turn. The default is 1. With `ahead` it is `maxRecords`, or else 500.
          schema: { type: integer, minimum: 1 }
      responses:
        "200":
          description: >-
            Records. For the plain JSON and binary encodings, `chunks` sets the number of record batches per
            partition.
          headers:
            Skein-Poll-Id: { $ref: "#/components/headers/PollID" }
            Skein-Assignment: { $ref: "#/components/headers/Assignment" }
            Skein-Ack: { $ref: "#/components/headers/Ack" }
            Skein-Damaged: { $ref: "#/components/headers/Damaged" }
            Skein-Skipped: { $ref: "#/components/headers/Skipped" }
            Cache-Control: { $ref: "#/components/headers/NoStore" }
          content:
            application/vnd.skein.poll+json:
              schema: { $ref: "#/components/schemas/PollResult" }
            application/json:
              schema:
                type: array
                items: { $ref: "#/components/schemas/PlainChunk" }
            application/vnd.skein.records+json:
              schema:
                type: array
                items: { $ref: "#/components/schemas/RecordsChunk" }
            application/vnd.skein.recordbatch; framing=items:
              schema:
                description: Record batches in the storage format. See docs/internals/formats.md.
                type: string
            application/vnd.skein.recordbatch; framing=deliveries:
              schema:
                description: Several deliveries, for a local long poll that accepts exactly this type. See docs/internals/formats.md.
                type: string
            application/vnd.polar.consumermessage:
              schema:
                description: The PolarStreams binary encoding. See docs/internals/wire.md.
                type: string
        "204":
          description: |
            No records. Poll again after Retry-After, or immediately if that header is absent. With the reason
            `not-leader`, some partitions were not read, and a `Skein-Warning` names each leader that could not be reached.
          headers:
            Retry-After: { $ref: "#/components/headers/RetryAfter" }
            Skein-Reason:
              description: Why the response is empty. Absent if there are simply no new records.
              schema: { type: string, enum: [unassigned, not-leader, superseded, shutting-down] }
            Skein-Assignment: { $ref: "#/components/headers/Assignment" }
            Skein-Ack: { $ref: "#/components/headers/Ack" }
            Skein-Damaged: { $ref: "#/components/headers/Damaged" }
            Skein-Skipped: { $ref: "#/components/headers/Skipped" }
            Cache-Control: { $ref: "#/components/headers/NoStore" }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "409": { $ref: "#/components/responses/NotRegistered" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "429": { $ref: "#/components/responses/Busy" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }

  /v1/consumer/commit:
    post:
      operationId: commit
      tags: [consume]
      summary: Commit offsets.
      description: |
        Responds once the offsets are durable. Without offsets, commits the response named by `ack`. With
        offsets in the body, commits only up to them. A request with neither gets 400.

        A position must lie within the delivered records. It acknowledges everything below it, including
        redelivered records, and the rest of the response stays open.

        `Skein-Refused` names each partition that another member has taken over, or whose leader is changing. The
        status is 409 if that is all of them. Do not retry a 409, because the records will be redelivered.
      parameters:
        - $ref: "#/components/parameters/ConsumerID"
        - $ref: "#/components/parameters/Ack"
      requestBody:
        required: false
        content:
          application/json:
            schema: { $ref: "#/components/schemas/PartialCommit" }
      responses:
        "204":
          description: Committed.
          headers:
            Skein-Refused:
              description: >-
                A `topic/partition` that was not committed because another member or connection now owns it,
                or because its leader has changed. Repeatable.
              schema: { type: string }
            Retry-After: { $ref: "#/components/headers/RetryAfter" }
            Cache-Control: { $ref: "#/components/headers/NoStore" }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "409":
          description: >-
            The consumer is not registered, the response is no longer open, or another member or
            connection now owns the partitions. With `Skein-Reason: partitions-refused`, more partitions were
            refused than headers can list (80, or 3 KiB). The problem's `refused` then lists them, and the
            others were committed. With `superseded`, a later poll has replaced the response.
          content:
            application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
        "507": { $ref: "#/components/responses/DiskFull" }

  /v1/consumer/nack:
    post:
      operationId: nack
      tags: [consume]
      summary: Nack records for later redelivery.
      description: |
        Responds once a quorum has stored the nack. Nacked records do not block the group: the committed
        offset can move past them. Each is redelivered separately after its delay, to the member that then
        owns the partition. After `maxDeliveries` failed deliveries, a record goes to the dead-letter topic
        instead.

        A nack is atomic per leader and safe to repeat. Without `ack`, `records` may be in any open response. A
        record that is not in the response gets 400, and one beyond max-retries 429.
      parameters:
        - $ref: "#/components/parameters/ConsumerID"
        - name: ack
          in: query
          description: The poll ID or stream event ID, if the body has no `ack`.
          schema: { type: string }
        - name: Nack-Attempts
          in: header
          description: With `dead`, the number of failures that the dead letter reports. The default is the number of nacks.
          schema: { type: integer, minimum: 1 }
        - name: Nack-Location
          in: header
          description: With `dead`, the line at which the record failed, percent-encoded. It is cut to 256 bytes.
          schema: { type: string }
        - name: Skein-Worker
          in: header
          description: With `dead`, the consumer's host, percent-encoded. It is cut to 128 bytes.
          schema: { type: string }
      requestBody:
        required: false
        content:
          application/json:
            schema: { $ref: "#/components/schemas/Nack" }
      responses:
        "204":
          description: The records were nacked.
          headers:
            Cache-Control: { $ref: "#/components/headers/NoStore" }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "409":
          description: >-
            The consumer is not registered, `ack` does not name an unacknowledged response, or another member
            or connection now owns the partitions.
          content:
            application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "429": { $ref: "#/components/responses/Busy" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
        "507": { $ref: "#/components/responses/DiskFull" }

  /v1/consumer/heartbeat:
    post:
      operationId: heartbeat
      tags: [consume]
      summary: Keep group membership during slow processing.
      description: |
        Resets the consumer's idle timer without committing or releasing records. A consumer that is identified by id
        may send it to any broker. Send it at least three times per idle timeout.

        A body replaces the consumer's report of the records that it fails on or is stuck in. A report lasts for
        30 seconds, so repeat it. An invalid body is ignored with a warning. One that repeats a field gets 400,
        but the idle timer is reset.
      parameters:
        - $ref: "#/components/parameters/ConsumerID"
        - name: Skein-Worker
          in: header
          description: The host that a report names, percent-encoded. The default is the client's IP address.
          schema: { type: string }
      requestBody:
        required: false
        content:
          application/json:
            schema: { $ref: "#/components/schemas/BlockedReport" }
      responses:
        "204":
          description: The consumer is still a member.
          headers:
            Skein-Assignment: { $ref: "#/components/headers/Assignment" }
            Cache-Control: { $ref: "#/components/headers/NoStore" }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "409": { $ref: "#/components/responses/NotRegistered" }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }

  /v1/consumer/goodbye:
    post:
      operationId: goodbye
      tags: [consume]
      summary: Leave the consumer group.
      description: >-
        Commits the response that `ack` names. After `Skein-Ack: unknown`, its records may be redelivered.
        A JSON or form body may also set `ack` and `commit`; the query takes precedence.
      parameters:
        - $ref: "#/components/parameters/ConsumerID"
        - $ref: "#/components/parameters/Ack"
        - name: commit
          in: query
          description: Whether to commit the response named by `ack` before leaving.
          schema: { type: boolean, default: true }
      responses:
        "200":
          description: The consumer left the group.
          headers:
            Skein-Ack: { $ref: "#/components/headers/Ack" }
          content:
            text/html:
              schema: { type: string, const: OK }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "409": { $ref: "#/components/responses/NotRegistered" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
        "507": { $ref: "#/components/responses/DiskFull" }

  /v1/topic/{topic}/partitions/{partition}/records:
    get:
      operationId: read
      tags: [read]
      summary: Read a partition without a group.
      description: |
        Reads from the start of the partition unless one of `offset`, `time` and `last` is set. A page has up to
        1,000 records and 2 MiB by default. With `wait`, a read at the end of the partition waits for new records.

        Continue at the offset `next`. Reads skip the markers and aborted records of transactions, so a page can be
        empty although `next` advances. A page can also end early at records that are still being downloaded from
        the archive. With `last` it waits for up to four downloads first. Only a `next` that has reached
        `highWatermark` shows that nothing is left.

        `last` counts from the end of the committed records, without the margin of a restore. While a transaction is
        open, `highWatermark` is the stable offset. In a 416 for an offset beyond the end, it is the offset after
        the last committed record.

        An unknown partition gets 400, and records that no reachable replica can serve yet get 503. While a
        partition has no leader, a replica serves what it has, which may be an empty page, and returns 503 for
        offsets outside its copy, `last` and `time`. Only a leader returns 416. A broker that the network has cut
        off returns 503 for every read, and instead of a 404 for a topic or group.
      parameters:
        - $ref: "#/components/parameters/Topic"
        - $ref: "#/components/parameters/Decode"
        - $ref: "#/components/parameters/Raw"
        - name: partition
          in: path
          required: true
          schema: { type: integer, minimum: 0 }
        - name: offset
          in: query
          description: First offset to read.
          schema: { type: integer, format: int64, minimum: 0 }
        - name: time
          in: query
          description: >-
            Start at the first record at or after this time: RFC 3339, a date (UTC), an age such as
            `15m`, or milliseconds since the epoch.
          schema: { type: string }
        - { name: clock, in: query, schema: { $ref: "#/components/schemas/Clock" } }
        - name: last
          in: query
          description: Start this many records before the end.
          schema: { type: integer, format: int64, minimum: 0 }
        - $ref: "#/components/parameters/MaxRecords"
        - $ref: "#/components/parameters/MaxBytes"
        - $ref: "#/components/parameters/Wait"
        - $ref: "#/components/parameters/ExpectedTopicID"
      responses:
        "200":
          description: A page of records, empty at the end of the partition.
          headers:
            Skein-Next-Offset:
              description: The offset for the next read.
              schema: { type: integer, format: int64 }
            Skein-Damaged: { $ref: "#/components/headers/Damaged" }
            Skein-Topic-Id: { $ref: "#/components/headers/TopicID" }
            Cache-Control: { $ref: "#/components/headers/NoStore" }
          content:
            application/json:
              schema: { $ref: "#/components/schemas/ReadPage" }
            application/vnd.skein.recordbatch:
              schema:
                description: >-
                  Concatenated record batches in the storage format (docs/internals/formats.md). Selected by
                  `Accept`.
                type: string
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "409":
          description: The topic does not have the id in `topicId` (reason `topic-changed`).
          content:
            application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
        "416":
          description: The offset is out of range.
          content:
            application/problem+json:
              schema:
                allOf:
                  - $ref: "#/components/schemas/Problem"
                  - type: object
                    required: [start, highWatermark]
                    properties:
                      start: { $ref: "#/components/schemas/Offset" }
                      highWatermark: { $ref: "#/components/schemas/Offset" }
        "429": { $ref: "#/components/responses/Busy" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }

  /v1/topic/{topic}/stream:
    get:
      operationId: stream
      tags: [read]
      summary: Stream records as server-sent events.
      description: |
        Sends one event per record until the client disconnects or the broker stops. Without a group, each
        event ID encodes the offsets of all streamed partitions. With a group, the client is a member while
        the stream is open, even if it hangs. docs/reference/http.md has the format of the events.

        With a group, each connection starts at the committed offsets. To acknowledge, pass an event ID as `ack`,
        with the `consumerId`, to /v1/consumer/commit or /v1/consumer/nack:

        - Commit covers that event and all earlier ones. Retry a 503 or 504. A 409 means that the ID is from an earlier
          connection, or that a partition has moved. Then reconnect, and the records are redelivered.
        - Nack covers only that event, and needs no commit if the earlier events are acknowledged. If it fails with
          anything but 409, retry or reconnect, because a later commit would pass the record.

        A browser EventSource receives a transient error or an unknown topic as status 200 with one
        `unavailable` event, so that it reconnects.

        That event replaces 421, 429, 503, 504, 507 and the 404, and the browser retries after a second. Other
        errors, and the 503 at the connection limit, still close the EventSource. One that waited for its topic
        starts at the first record. The broker recognizes one by `Accept: text/event-stream`, `Cache-Control:
        no-cache`, and `Sec-Fetch-Mode` or a `Mozilla/` user agent.

        A stream without a group has at most stream-partitions (4,096) partitions. It opens with a `position` event,
        so a client can resume before its first record. On resuming, the start parameters apply only to partitions that
        the ID lacks, and an ID from another topic gets 400 (`topic-changed`). A group member stays for
        3 seconds after its stream closes, and a second stream with its `consumerId` ends the first. A client that
        reads nothing for 2 minutes is disconnected.
      security: [{}, { basic: [] }, { bearer: [] }, { cookie: [] }]
      parameters:
        - $ref: "#/components/parameters/Topic"
        - $ref: "#/components/parameters/Decode"
        - $ref: "#/components/parameters/Raw"
        - name: from
          in: query
          description: >-
            Where to start: `latest` (the default), `earliest` or, without `group`, a time such as `15m`. With `group`,
            applies only to a new group, and the default is `earliest`.
          schema: { type: string }
        - name: key
          in: query
          description: >-
            Send only records with this key. Not allowed with `group`. A feed token replaces it with its own key, and
            allows no `group`, `consumerId`, `partition` or `offset`.
          schema: { type: string, minLength: 1, maxLength: 4096 }
        - name: header
          in: query
          description: Send only records with all of these headers, each `NAME` or `NAME=VALUE`. Otherwise like `key`.
          schema: { type: array, maxItems: 100, items: { type: string, minLength: 1, maxLength: 4096 } }
        - name: offset
          in: query
          description: First offset to read. Requires a single partition. Not allowed with `group`.
          schema: { type: integer, format: int64, minimum: 0 }
        - name: time
          in: query
          description: >-
            Start at the first records at or after this time: RFC 3339, a date (UTC), an age such as
            `15m`, or milliseconds since the epoch. Not allowed with `group`.
          schema: { type: string }
        - { name: clock, in: query, schema: { $ref: "#/components/schemas/Clock" } }
        - name: partition
          in: query
          description: Partitions to read. Defaults to all. Not allowed with `group`.
          schema: { type: array, items: { type: integer, minimum: 0 } }
        - name: group
          in: query
          description: The group to consume in. Requires `consumerId`. Last-Event-ID is then ignored.
          schema: { type: string }
        - name: consumerId
          in: query
          description: Member ID in a group stream.
          schema: { type: string }
        - name: ackMode
          in: query
          schema: { $ref: "#/components/schemas/AckMode" }
        - name: maxUnacked
          in: query
          description: >-
            With `group`, the maximum number of unacknowledged events per source broker. Capped at
            10000.
          schema: { type: integer, minimum: 1, default: 1000 }
        - name: heartbeat
          in: query
          description: Interval between keep-alive comments on an idle stream, 1s to 10m. Capped at 1m.
          schema: { type: string }
        - name: lastEventId
          in: query
          description: Equivalent to the Last-Event-ID header.
          schema: { type: string }
        - name: Last-Event-ID
          in: header
          description: Resume exactly after the event with this ID, at any broker.
          schema: { type: string }
        - $ref: "#/components/parameters/ExpectedTopicID"
      responses:
        "200":
          description: The stream.
          headers:
            Skein-Ack-Mode:
              description: Present with a group.
              schema: { $ref: "#/components/schemas/AckMode" }
            Skein-Topic-Id: { $ref: "#/components/headers/TopicID" }
            Cache-Control:
              schema: { type: string, const: "no-store, no-transform" }
          content:
            text/event-stream:
              schema: { type: string }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "406":
          description: The Accept header excludes text/event-stream.
          content:
            application/problem+json:
              schema: { $ref: "#/components/schemas/Problem" }
        "409":
          description: The topic does not have the id in `topicId` (reason `topic-changed`).
          content:
            application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
        "416":
          description: The offset is out of range.
          content:
            application/problem+json:
              schema: { $ref: "#/components/schemas/Problem" }
        "429": { $ref: "#/components/responses/Busy" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /v1/topics:
    get:
      operationId: listTopics
      tags: [topics]
      summary: List topics in name order, excluding internal topics.
      parameters:
        - { name: usage, in: query, description: Add each topic's `usage`., schema: { type: boolean } }
      responses:
        "200":
          description: The topics.
          content:
            application/json:
              schema:
                type: object
                required: [topics]
                properties:
                  topics:
                    type: array
                    items: { $ref: "#/components/schemas/Topic" }
                additionalProperties: false
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "503": { $ref: "#/components/responses/Unavailable" }
    post:
      operationId: createTopic
      tags: [topics]
      summary: Create a topic.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/NewTopic" }
      responses:
        "200":
          description: The topic already exists with the requested settings.
          content:
            application/json: { schema: { $ref: "#/components/schemas/Topic" } }
        "201":
          description: Created.
          headers:
            Location:
              schema: { type: string }
          content:
            application/json: { schema: { $ref: "#/components/schemas/Topic" } }
        "204":
          description: A dry run found the request valid. It does not compare the settings with an existing topic's.
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "409":
          description: >-
            The topic already exists with different settings (Skein-Reason `topic-exists`), or a limit has been reached.
            A dry run that exceeds a limit on partitions gets Skein-Reason `partition-limit`.
          content:
            application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
        "507": { $ref: "#/components/responses/DiskFull" }

  /v1/topics/{topic}:
    parameters:
      - $ref: "#/components/parameters/Topic"
    get:
      operationId: describeTopic
      tags: [topics]
      summary: Describe a topic and its partitions.
      description: |
        In `logs`, `bytes` and `segments` are 0 if the responding broker holds no replica.
      responses:
        "200":
          description: The topic.
          content:
            application/json:
              schema:
                allOf:
                  - $ref: "#/components/schemas/Topic"
                  - type: object
                    required: [logs]
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "503": { $ref: "#/components/responses/Unavailable" }
    put:
      operationId: ensureTopic
      tags: [topics]
      summary: Describe a topic, auto-creating it as a first produce request would.
      responses:
        "200":
          description: The topic.
          content:
            application/json:
              schema:
                allOf:
                  - $ref: "#/components/schemas/Topic"
                  - type: object
                    required: [logs]
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "409":
          description: The topic limit has been reached.
          content:
            application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
        "421": { $ref: "#/components/responses/Misdirected" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
        "507": { $ref: "#/components/responses/DiskFull" }
    patch:
      operationId: changeTopic
      tags: [topics]
      summary: Update topic settings or add partitions.
      description: |
        A dry run returns the topic as it would be. The names of Kafka (`retention.ms`) and of topics files
        (`retention`) also work in `config`.

        Adding partitions turns on `keepKeyOrder` unless that is false, and then pauses the topic's writes for up
        to 5 seconds. After a 503, the topic has its old count, but it may have the new settings. A compacted topic
        that has records cannot get more partitions, and one that keeps key order cannot begin to be compacted
        while it has records from before an addition (409). Adding partitions with key order also gets 409 while a
        queue with key order has a job with a key that is due in over five minutes, or whose backoff is that long.
        So does a growth past stream-partitions (4,096).
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              minProperties: 1
              properties:
                partitions: { type: integer, minimum: 1, maximum: 12288, description: The new count. It cannot decrease. }
                config: { $ref: "#/components/schemas/TopicPatch" }
                dryRun: { type: boolean, description: "Return the topic as it would be, with recordsToDelete, and change nothing." }
                declaration:
                  type: boolean
                  description: |
                    Set it in a request that is repeated without a person. `partitions` and the settings that delete
                    records are then minimums, and `kept` names the settings that stay higher. Another cleanup policy
                    gets 409 if each of the two deletes records that the other keeps.
              additionalProperties: false
      responses:
        "200":
          description: The updated topic.
          content:
            application/json: { schema: { $ref: "#/components/schemas/Topic" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "409":
          description: The topic is at a limit, compaction would meet keys that have moved to another partition, or a declaration has a conflicting cleanup policy.
          content:
            application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
        "507": { $ref: "#/components/responses/DiskFull" }
    delete:
      operationId: deleteTopic
      tags: [topics]
      summary: Delete a topic, its records and its committed offsets.
      responses:
        "204": { description: Deleted. }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
        "507": { $ref: "#/components/responses/DiskFull" }

  /v1/topics/{topic}/retention:
    parameters:
      - $ref: "#/components/parameters/Topic"
    get:
      operationId: describeTopicRetention
      tags: [topics]
      summary: Show which queues and jobs keep the records of a topic from retention.
      description: Sizes are of one replica, and include archived records.
      responses:
        "200":
          description: The report. If retention waits for no job, all sizes are 0.
          content:
            application/json: { schema: { $ref: "#/components/schemas/TopicRetention" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "409": { $ref: "#/components/responses/QueueConflict" }
        "429": { $ref: "#/components/responses/Busy" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /v1/groups:
    get:
      operationId: listGroups
      tags: [groups]
      summary: List consumer groups that have members or committed offsets.
      responses:
        "200":
          description: The groups. If a range or a coordinator is unavailable, `Skein-Warning` says that some may be missing.
          content:
            application/json:
              schema:
                type: object
                required: [groups]
                properties:
                  groups:
                    type: array
                    items: { $ref: "#/components/schemas/GroupSummary" }
                additionalProperties: false
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /v1/groups/{group}:
    parameters:
      - $ref: "#/components/parameters/Group"
    get:
      operationId: describeGroup
      tags: [groups]
      summary: Describe a group's members and offsets.
      responses:
        "200":
          description: The group.
          content:
            application/json: { schema: { $ref: "#/components/schemas/GroupDetail" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "503": { $ref: "#/components/responses/Unavailable" }
    delete:
      operationId: deleteGroup
      tags: [groups]
      summary: Delete a group and its committed offsets.
      responses:
        "204": { description: Deleted. }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "409":
          description: The group has live members.
          content:
            application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
        "421": { $ref: "#/components/responses/Misdirected" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
        "507": { $ref: "#/components/responses/DiskFull" }

  /v1/groups/{group}/topics/{topic}:
    parameters:
      - $ref: "#/components/parameters/Group"
      - $ref: "#/components/parameters/Topic"
    delete:
      operationId: deleteGroupTopic
      tags: [groups]
      summary: Delete a native group's offsets and retries in one topic.
      responses:
        "204": { description: Deleted. }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "409":
          description: A member subscribes to the topic, or the name is that of a Kafka group or a queue.
          content:
            application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
        "421": { $ref: "#/components/responses/Misdirected" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
        "507": { $ref: "#/components/responses/DiskFull" }

  /v1/groups/{group}/lag:
    parameters:
      - $ref: "#/components/parameters/Group"
    get:
      operationId: judgeGroup
      tags: [groups]
      summary: Get a group's status and lag.
      description: |
        Queries the partition leaders for current values. See docs/operate/lag.md.

        Returns 404 for an unknown group, or if lag-refresh is 0. Returns 503 while one of the group's partitions cannot be read.
      responses:
        "200":
          description: The group's status and lag.
          content:
            application/json: { schema: { $ref: "#/components/schemas/GroupLag" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /v3/kafka:
    get:
      operationId: listLagClusters
      tags: [lag]
      summary: List monitored clusters.
      responses:
        "200":
          description: Success.
          content:
            application/json:
              schema:
                allOf:
                  - $ref: "#/components/schemas/LagAnswer"
                  - type: object
                    required: [clusters]
                    properties:
                      clusters: { type: array, items: { type: string } }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }

  /v3/kafka/{cluster}:
    parameters:
      - $ref: "#/components/parameters/LagCluster"
    get:
      operationId: describeLagCluster
      tags: [lag]
      summary: Get a cluster's monitoring configuration.
      responses:
        "200":
          description: Success.
          content:
            application/json:
              schema:
                allOf:
                  - $ref: "#/components/schemas/LagAnswer"
                  - type: object
                    required: [module]
                    properties:
                      module: { type: object }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404":
          description: Not found.
          content:
            application/json: { schema: { $ref: "#/components/schemas/LagAnswer" } }

  /v3/kafka/{cluster}/topic:
    parameters:
      - $ref: "#/components/parameters/LagCluster"
    get:
      operationId: listLagTopics
      tags: [lag]
      summary: List the topics of a cluster.
      responses:
        "200":
          description: Success.
          content:
            application/json:
              schema:
                allOf:
                  - $ref: "#/components/schemas/LagAnswer"
                  - type: object
                    required: [topics]
                    properties:
                      topics: { type: array, items: { type: string } }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404":
          description: Not found.
          content:
            application/json: { schema: { $ref: "#/components/schemas/LagAnswer" } }

  /v3/kafka/{cluster}/topic/{topic}:
    parameters:
      - $ref: "#/components/parameters/LagCluster"
      - $ref: "#/components/parameters/Topic"
    get:
      operationId: describeLagTopic
      tags: [lag]
      summary: Get a topic's log end offsets.
      responses:
        "200":
          description: Success.
          content:
            application/json:
              schema:
                allOf:
                  - $ref: "#/components/schemas/LagAnswer"
                  - type: object
                    required: [offsets]
                    properties:
                      offsets: { type: array, items: { type: integer, minimum: 0 } }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404":
          description: Not found.
          content:
            application/json: { schema: { $ref: "#/components/schemas/LagAnswer" } }
        "503":
          description: A partition cannot be read, so the result is unknown.
          content:
            application/json: { schema: { $ref: "#/components/schemas/LagAnswer" } }

  /v3/kafka/{cluster}/topic/{topic}/consumers:
    parameters:
      - $ref: "#/components/parameters/LagCluster"
      - $ref: "#/components/parameters/Topic"
    get:
      operationId: listLagReaders
      tags: [lag]
      summary: List the groups that consume a topic.
      responses:
        "200":
          description: Success.
          content:
            application/json:
              schema:
                allOf:
                  - $ref: "#/components/schemas/LagAnswer"
                  - type: object
                    required: [consumers]
                    properties:
                      consumers: { type: array, items: { type: string } }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404":
          description: Not found.
          content:
            application/json: { schema: { $ref: "#/components/schemas/LagAnswer" } }

  /v3/kafka/{cluster}/consumer:
    parameters:
      - $ref: "#/components/parameters/LagCluster"
    get:
      operationId: listLagGroups
      tags: [lag]
      summary: List the groups of a cluster.
      responses:
        "200":
          description: Success.
          content:
            application/json:
              schema:
                allOf:
                  - $ref: "#/components/schemas/LagAnswer"
                  - type: object
                    required: [consumers]
                    properties:
                      consumers: { type: array, items: { type: string } }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404":
          description: Not found.
          content:
            application/json: { schema: { $ref: "#/components/schemas/LagAnswer" } }

  /v3/kafka/{cluster}/consumer/{consumer}:
    parameters:
      - $ref: "#/components/parameters/LagCluster"
      - $ref: "#/components/parameters/LagGroup"
    get:
      operationId: describeLagGroup
      tags: [lag]
      summary: Get a group's recent commits by topic and partition.
      responses:
        "200":
          description: Success.
          content:
            application/json:
              schema:
                allOf:
                  - $ref: "#/components/schemas/LagAnswer"
                  - type: object
                    required: [topics]
                    properties:
                      topics: { type: object, additionalProperties: { type: array, items: { type: object } } }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404":
          description: Not found.
          content:
            application/json: { schema: { $ref: "#/components/schemas/LagAnswer" } }
        "503":
          description: A partition cannot be read, so the result is unknown.
          content:
            application/json: { schema: { $ref: "#/components/schemas/LagAnswer" } }
    delete:
      operationId: forgetLagGroup
      tags: [lag]
      summary: Reset a group's evaluation window.
      description: >-
        A Skein group with committed offsets reappears at the next refresh. Use DELETE /v1/groups/{group} to
        delete the offsets.
      responses:
        "200":
          description: The window was reset, or the group is unknown.
          content:
            application/json: { schema: { $ref: "#/components/schemas/LagAnswer" } }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }

  /v3/kafka/{cluster}/consumer/{consumer}/status:
    parameters:
      - $ref: "#/components/parameters/LagCluster"
      - $ref: "#/components/parameters/LagGroup"
    get:
      operationId: judgeLagGroup
      tags: [lag]
      summary: Get a group's status, listing only partitions that are not OK.
      responses:
        "200":
          description: Success.
          content:
            application/json:
              schema:
                allOf:
                  - $ref: "#/components/schemas/LagAnswer"
                  - type: object
                    required: [status]
                    properties:
                      status: { $ref: "#/components/schemas/LagStatus" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404":
          description: Not found.
          content:
            application/json: { schema: { $ref: "#/components/schemas/LagAnswer" } }
        "503":
          description: A partition cannot be read, so the result is unknown.
          content:
            application/json: { schema: { $ref: "#/components/schemas/LagAnswer" } }

  /v3/kafka/{cluster}/consumer/{consumer}/lag:
    parameters:
      - $ref: "#/components/parameters/LagCluster"
      - $ref: "#/components/parameters/LagGroup"
    get:
      operationId: judgeLagPartitions
      tags: [lag]
      summary: Get a group's status, listing all partitions.
      responses:
        "200":
          description: Success.
          content:
            application/json:
              schema:
                allOf:
                  - $ref: "#/components/schemas/LagAnswer"
                  - type: object
                    required: [status]
                    properties:
                      status: { $ref: "#/components/schemas/LagStatus" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404":
          description: Not found.
          content:
            application/json: { schema: { $ref: "#/components/schemas/LagAnswer" } }
        "503":
          description: A partition cannot be read, so the result is unknown.
          content:
            application/json: { schema: { $ref: "#/components/schemas/LagAnswer" } }

  /v3/kafka/{cluster}/consumer/{consumer}/topic/{topic}:
    parameters:
      - $ref: "#/components/parameters/LagCluster"
      - $ref: "#/components/parameters/LagGroup"
      - $ref: "#/components/parameters/Topic"
    delete:
      operationId: forgetLagTopic
      tags: [lag]
      summary: Reset a group's evaluation window for one topic.
      description: >-
        A Skein group with committed offsets reappears at the next refresh. Use DELETE /v1/groups/{group} to
        delete the offsets.
      responses:
        "200":
          description: The window was reset, or the group is unknown.
          content:
            application/json: { schema: { $ref: "#/components/schemas/LagAnswer" } }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }

  /v1/groups/{group}/seek:
    parameters:
      - $ref: "#/components/parameters/Group"
    post:
      operationId: seekGroup
      tags: [groups]
      summary: Reset a group's committed offsets for one topic.
      description: |
        A group's seek to a past time is a replay, and drops nothing. A partition that is behind that time stays
        where it is, which adds `requested` and a warning. To skip its unread records, seek to `latest` first, or seek
        it to the `requested` offset. Any other seek also discards the pending retries of its partitions. Every seek
        keeps the requested redeliveries that have not failed yet, unless it repeats their records.

        A group without offsets on the topic must seek all partitions, and starts at the target. A target outside the
        log is clamped, which adds `requested` and a warning. If a partition has no leader for produce-timeout, the
        503 says how many moved.

        A queue stands at its oldest unfinished job. Its seek to a time runs the finished jobs from then on again,
        and drops no job. That needs `force` only for leased jobs of a queue with key order. Any other
        forward seek drops the jobs before the target, and changes no later job. A seek back runs the jobs from the
        target on again. Repeating a seek to an offset counts as a seek back. No seek runs a canceled or purged job.
      parameters:
        - name: partition
          in: query
          description: The same as `partition` in the body. If both are set, they must match.
          schema: { type: integer, minimum: 0 }
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/Seek" }
      responses:
        "200":
          description: The offset changes. With `dryRun` they were not applied.
          content:
            application/json:
              schema:
                type: object
                required: [positions]
                properties:
                  positions:
                    type: array
                    items: { $ref: "#/components/schemas/PositionChange" }
                additionalProperties: false
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "409":
          description: The group has live members or the queue is in use (Skein-Reason `queue-in-use`), and neither `force` nor `dryRun` is set.
          content:
            application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
        "507": { $ref: "#/components/responses/DiskFull" }

  /v1/groups/{group}/config:
    parameters:
      - $ref: "#/components/parameters/Group"
    get:
      operationId: groupSettings
      tags: [groups]
      summary: Get a group's retry and dead-letter settings.
      responses:
        "200":
          description: The settings.
          content:
            application/json: { schema: { $ref: "#/components/schemas/GroupSettings" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
    patch:
      operationId: patchGroup
      tags: [groups]
      summary: Update a group's retry and dead-letter settings.
      description: |
        Omitted fields are unchanged, and null restores the default. Changes reach all brokers within seconds.

        A lower `maxDeliveries` applies to pending retries when they are due. If the default `dlq.GROUP` is not a
        valid topic name, its invalid characters become `-` and a hash is added.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/GroupSettingsPatch" }
      responses:
        "200":
          description: The updated settings.
          content:
            application/json: { schema: { $ref: "#/components/schemas/GroupSettings" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
        "507": { $ref: "#/components/responses/DiskFull" }

  /v1/groups/{group}/redeliver:
    parameters:
      - $ref: "#/components/parameters/Group"
    post:
      operationId: redeliver
      tags: [groups]
      summary: Redeliver one record to a group.
      description: |
        Resets the record's delivery count. The group's committed offset is unchanged.

        Repeating the request has no effect while the record is pending. It gets 404 if the group has not consumed
        the topic, and 429 beyond max-retries.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/Redeliver" }
      responses:
        "204": { description: The record is queued for redelivery. }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "410":
          description: The record is no longer stored, is damaged or aborted, or an open transaction holds it back.
          content:
            application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "429": { $ref: "#/components/responses/Busy" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
        "507": { $ref: "#/components/responses/DiskFull" }

  /v1/groups/{group}/dead-letters:
    parameters:
      - $ref: "#/components/parameters/Group"
      - $ref: "#/components/parameters/DeadLetterLetter"
      - $ref: "#/components/parameters/DeadLetterID"
      - $ref: "#/components/parameters/DeadLetterError"
      - $ref: "#/components/parameters/FailureLocation"
      - $ref: "#/components/parameters/DeadLetterAfter"
      - $ref: "#/components/parameters/DeadLetterTopic"
    get:
      operationId: listGroupDeadLetters
      tags: [groups]
      summary: List a group's open dead letters, with their payloads.
      description: |
        Works as for a queue, and also takes the name of one. Needs `read` on the dead-letter topic.

        Letters outlive their group. An unknown group gets 404 with `Skein-Reason: unknown-group` only if that topic does
        not exist either.
      parameters:
        - $ref: "#/components/parameters/DeadLetterClosed"
        - { name: limit, in: query, description: Maximum number of letters., schema: { type: integer, minimum: 1, maximum: 1000, default: 100 } }
        - { name: raw, in: query, description: "Return values as text or base64, never as embedded JSON.", schema: { type: boolean } }
      responses:
        "200":
          description: A page, which may be empty although it has `next`.
          content:
            application/json: { schema: { $ref: "#/components/schemas/DeadLetterList" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "409": { $ref: "#/components/responses/QueueConflict" }
        "429": { $ref: "#/components/responses/Busy" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /v1/groups/{group}/dead-letters/errors:
    parameters:
      - $ref: "#/components/parameters/Group"
      - $ref: "#/components/parameters/DeadLetterLetter"
      - $ref: "#/components/parameters/DeadLetterID"
      - $ref: "#/components/parameters/DeadLetterError"
      - $ref: "#/components/parameters/FailureLocation"
      - $ref: "#/components/parameters/DeadLetterAfter"
      - $ref: "#/components/parameters/DeadLetterTopic"
    get:
      operationId: countGroupDeadLetters
      tags: [groups]
      summary: Count a group's open dead letters by error.
      description: Needs `read` on the dead-letter topic.
      parameters:
        - $ref: "#/components/parameters/DeadLetterClosed"
        - { name: byLocation, in: query, description: Divide each error group by location., schema: { type: boolean } }
      responses:
        "200":
          description: The counts. With `next`, add those of the following responses.
          content:
            application/json: { schema: { $ref: "#/components/schemas/DeadLetterCounts" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "409": { $ref: "#/components/responses/QueueConflict" }
        "429": { $ref: "#/components/responses/Busy" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /v1/groups/{group}/dead-letters/retry:
    parameters:
      - $ref: "#/components/parameters/Group"
      - $ref: "#/components/parameters/DeadLetterLetter"
      - $ref: "#/components/parameters/DeadLetterID"
      - $ref: "#/components/parameters/DeadLetterError"
      - $ref: "#/components/parameters/FailureLocation"
      - $ref: "#/components/parameters/DeadLetterAfter"
      - $ref: "#/components/parameters/DeadLetterTopic"
    post:
      operationId: retryGroupDeadLetters
      tags: [groups]
      summary: Redeliver the records of a group's dead letters, and close the letters.
      description: |
        Selection and cursors work as for a queue. Of concurrent requests, only one redelivers a letter. A dry run does not
        check that the records still exist. If a record is gone, `produce` appends the letter's copy to the record's topic,
        where every group and queue receives it.

        Given the name of a queue, this works like the queue's own route. But a letter that `letter` names runs again even
        if it is unverified or its job has finished, and is copied only with `produce`.

        Needs `read` and `write` on the dead-letter topic. A letter is skipped as `forbidden` without `read` on its record's
        topic. A copy also needs `write` there.
      parameters:
        - { name: all, in: query, description: As in the body., schema: { type: boolean } }
        - { name: dryRun, in: query, description: As in the body., schema: { type: boolean } }
        - { name: produce, in: query, description: As in the body., schema: { type: boolean } }
        - { name: onlyThisQueue, in: query, description: As in the body., schema: { type: boolean } }
      requestBody:
        required: false
        content:
          application/json: { schema: { $ref: "#/components/schemas/DeadLetterRetry" } }
      responses:
        "200":
          description: What this request did, or would do.
          content:
            application/json: { schema: { $ref: "#/components/schemas/DeadLetterResult" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "409": { $ref: "#/components/responses/QueueConflict" }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "429": { $ref: "#/components/responses/Busy" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
        "507": { $ref: "#/components/responses/DiskFull" }

  /v1/groups/{group}/dead-letters/discard:
    parameters:
      - $ref: "#/components/parameters/Group"
      - $ref: "#/components/parameters/DeadLetterLetter"
      - $ref: "#/components/parameters/DeadLetterID"
      - $ref: "#/components/parameters/DeadLetterError"
      - $ref: "#/components/parameters/FailureLocation"
      - $ref: "#/components/parameters/DeadLetterAfter"
      - $ref: "#/components/parameters/DeadLetterTopic"
    post:
      operationId: discardGroupDeadLetters
      tags: [groups]
      summary: Close a group's dead letters without redelivering their records.
      description: Works as for a queue. Needs `read` and `write` on the dead-letter topic.
      parameters:
        - { name: all, in: query, description: As in the body., schema: { type: boolean } }
        - { name: dryRun, in: query, description: As in the body., schema: { type: boolean } }
      requestBody:
        required: false
        content:
          application/json: { schema: { $ref: "#/components/schemas/DeadLetterDiscard" } }
      responses:
        "200":
          description: What this request did, or would do.
          content:
            application/json: { schema: { $ref: "#/components/schemas/DeadLetterResult" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "409": { $ref: "#/components/responses/QueueConflict" }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "429": { $ref: "#/components/responses/Busy" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
        "507": { $ref: "#/components/responses/DiskFull" }

  /v1/groups/{group}/blocked:
    parameters:
      - $ref: "#/components/parameters/Group"
    get:
      operationId: listBlockedRecords
      tags: [groups]
      summary: List the records that a group's members fail on or are stuck in.
      description: |
        Returns what the members of a native group have reported with their heartbeats. Topics that the caller
        may not read are left out. An unknown group has no reports.
      responses:
        "200":
          description: The records, ordered by topic and partition.
          content:
            application/json:
              schema: { $ref: "#/components/schemas/BlockedList" }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "429": { $ref: "#/components/responses/Busy" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /v1/groups/{group}/skip:
    parameters:
      - $ref: "#/components/parameters/Group"
    post:
      operationId: skipRecord
      tags: [groups]
      summary: Make a native group give up one record.
      description: |
        The members may keep running. The partition's unacknowledged records are revoked, and are delivered again
        without this one. The record must be at the committed offset, be delivered to a member, or await a retry.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/SkipRecord" }
      responses:
        "204": { description: The skip is durable. A dead letter is written afterwards. }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "409":
          description: The group has already passed the record, or has not received it. Nothing has changed.
          content:
            application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
        "410":
          description: The partition has no record at this offset.
          content:
            application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "429": { $ref: "#/components/responses/Busy" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
        "507": { $ref: "#/components/responses/DiskFull" }

  /v1/transactions/{id}:
    parameters:
      - $ref: "#/components/parameters/TransactionalId"
    get:
      operationId: describeTransaction
      tags: [transactions]
      summary: Describe a transactional id and its latest Kafka transaction.
      responses:
        "200":
          description: The transaction.
          content:
            application/json: { schema: { $ref: "#/components/schemas/KafkaTransaction" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /v1/transactions/{id}/abort:
    parameters:
      - $ref: "#/components/parameters/TransactionalId"
    post:
      operationId: abortTransaction
      tags: [transactions]
      summary: Abort an open Kafka transaction and fence its producer.
      responses:
        "200":
          description: The abort is decided.
          content:
            application/json: { schema: { $ref: "#/components/schemas/KafkaTransaction" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "409":
          description: The id has no open transaction, or its outcome is already decided.
          content:
            application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
        "421": { $ref: "#/components/responses/Misdirected" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }

  /v1/brokers:
    get:
      operationId: discover
      tags: [cluster]
      summary: List brokers in ring order, with their ports.
      responses:
        "200":
          description: The brokers.
          headers:
            Skein-Cluster-Id:
              description: The cluster id. Absent until the broker has joined a cluster.
              schema: { type: string }
          content:
            application/json: { schema: { $ref: "#/components/schemas/Brokers" } }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }

  /v1/cluster:
    get:
      operationId: describeCluster
      tags: [cluster]
      summary: Get this broker's view of the cluster and its local storage.
      parameters:
        - name: checkList
          in: query
          description: First compare the broker list with the brokers file or the StatefulSet, and report a difference in `staleList`.
          schema: { type: boolean, default: false }
      responses:
        "200":
          description: The cluster.
          content:
            application/json: { schema: { $ref: "#/components/schemas/Cluster" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }

  /v1/whoami:
    get:
      operationId: whoami
      tags: [security]
      summary: Get the caller's principal.
      responses:
        "200":
          description: The principal, or `User:ANONYMOUS`.
          content:
            application/json:
              schema: { $ref: "#/components/schemas/Identity" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /v1/users:
    get:
      operationId: listUsers
      tags: [security]
      summary: List users.
      responses:
        "200":
          description: All users except `admin`.
          content:
            application/json:
              schema: { $ref: "#/components/schemas/UserList" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "409": { $ref: "#/components/responses/AccountsConflict" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /v1/users/{user}:
    parameters:
      - name: user
        in: path
        required: true
        description: |
          1 to 255 bytes of printable UTF-8, without `:`, `=`, a surrounding space or a final `*`, and not only dots and slashes.
          `admin` and `anonymous` are reserved.
        schema: { type: string }
    put:
      operationId: putUser
      tags: [security]
      summary: Create a user or change its password.
      description: The user's API tokens stay valid.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/Password" }
      responses:
        "204": { description: The change is committed. }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "409": { $ref: "#/components/responses/AccountsConflict" }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
        "507": { $ref: "#/components/responses/DiskFull" }
    delete:
      operationId: deleteUser
      tags: [security]
      summary: Delete a user with its tokens, ACLs and quota.
      responses:
        "204": { description: The change is committed. }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/AccountNotFound" }
        "409": { $ref: "#/components/responses/AccountsConflict" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
        "507": { $ref: "#/components/responses/DiskFull" }

  /v1/tokens:
    get:
      operationId: listTokens
      tags: [security]
      summary: List API tokens.
      responses:
        "200":
          description: The unexpired tokens, without their secrets.
          content:
            application/json:
              schema: { $ref: "#/components/schemas/APITokenList" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "409": { $ref: "#/components/responses/AccountsConflict" }
        "503": { $ref: "#/components/responses/Unavailable" }
    post:
      operationId: createToken
      tags: [security]
      summary: Create an API token, or a token for one feed.
      description: |
        A token has its user's permissions. Each user can have 100. Only `admin` can create one for `admin`.

        A user without `alter` on the cluster can create up to 100 more for itself, each for at most an hour. Such a
        token cannot create tokens, and ends with the password or API token that created it.

        With `sqs`, the token is a key that signs SQS requests, and is valid nowhere else. Creating one needs `alter`
        on the cluster.

        With `topic` and `key`, the token is a feed token, for a web page. It can only stream the topic's records with
        exactly that key, and gets 401 on every other route. Creating one needs `read` on the topic, which must exist.
        It is not stored, listed or limited in number. It ends with the credential that created it, and with that
        principal's permission. A console session or a user's own token cannot create one.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/APITokenRequest" }
      responses:
        "201":
          description: The token and its secret, which cannot be retrieved again.
          content:
            application/json:
              schema: { $ref: "#/components/schemas/APIToken" }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/NotFound" }
        "409": { $ref: "#/components/responses/AccountsConflict" }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
        "507": { $ref: "#/components/responses/DiskFull" }

  /v1/tokens/import:
    post:
      operationId: importToken
      tags: [security]
      summary: Store a given API token or SQS key, or change its expiry.
      description: |
        Lets several clusters accept one credential. The secret must come from `broker tokens generate`, or from a token
        that an administrator has created in any cluster. If the user has that token already, the request sets its
        expiry, so it can be repeated. It gets 409 if the token's ID belongs to another user or secret, or was revoked.

        Needs `alter` on the cluster.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/APITokenImport" }
      responses:
        "200":
          description: The token, without its secret.
          content:
            application/json:
              schema: { $ref: "#/components/schemas/APIToken" }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "409": { $ref: "#/components/responses/AccountsConflict" }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
        "507": { $ref: "#/components/responses/DiskFull" }

  /v1/tokens/{id}:
    parameters:
      - name: id
        in: path
        required: true
        description: The token's ID.
        schema: { type: string }
    delete:
      operationId: revokeToken
      tags: [security]
      summary: Revoke an API token.
      responses:
        "204": { description: The change is committed. }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/AccountNotFound" }
        "409": { $ref: "#/components/responses/AccountsConflict" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
        "507": { $ref: "#/components/responses/DiskFull" }

  /v1/acls:
    get:
      operationId: listACLs
      tags: [security]
      summary: List ACLs.
      responses:
        "200":
          description: All ACLs.
          content:
            application/json:
              schema: { $ref: "#/components/schemas/ACLList" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "409": { $ref: "#/components/responses/AccountsConflict" }
        "503": { $ref: "#/components/responses/Unavailable" }
    post:
      operationId: addACLs
      tags: [security]
      summary: Add ACLs.
      description: Adds all or none, and ignores duplicates.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/ACLList" }
      responses:
        "204": { description: The change is committed. }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "409": { $ref: "#/components/responses/AccountsConflict" }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
        "507": { $ref: "#/components/responses/DiskFull" }

  /v1/accounts/approve:
    post:
      operationId: approveAccounts
      tags: [security]
      summary: Serve all principals again after reviewing the accounts.
      description: >-
        If the latest changes to users, tokens, ACLs and quotas may be lost, brokers serve only `admin`
        until this request. At other times it does nothing.
      responses:
        "204": { description: The accounts are approved. }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "409": { $ref: "#/components/responses/AccountsConflict" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
        "507": { $ref: "#/components/responses/DiskFull" }

  /v1/acls/remove:
    post:
      operationId: removeACLs
      tags: [security]
      summary: Remove ACLs.
      description: Removes nothing and returns 404 unless each ACL exactly matches a stored one.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/ACLList" }
      responses:
        "204": { description: The change is committed. }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/AccountNotFound" }
        "409": { $ref: "#/components/responses/AccountsConflict" }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
        "507": { $ref: "#/components/responses/DiskFull" }

  /v1/quotas:
    get:
      operationId: listQuotas
      tags: [security]
      summary: List quotas.
      responses:
        "200":
          description: All quotas.
          content:
            application/json:
              schema: { $ref: "#/components/schemas/QuotaList" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "409": { $ref: "#/components/responses/AccountsConflict" }
        "503": { $ref: "#/components/responses/Unavailable" }
    put:
      operationId: putQuota
      tags: [security]
      summary: Replace a principal's quota.
      description: A quota without limits is removed.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/Quota" }
      responses:
        "204": { description: The change is committed. }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "409": { $ref: "#/components/responses/AccountsConflict" }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
        "507": { $ref: "#/components/responses/DiskFull" }

  /v1/cluster/repair-rate:
    put:
      operationId: setRepairRate
      tags: [cluster]
      summary: Change how fast brokers copy the records that they lack.
      description: |
        Replaces `repair-rate`, and the rate of a scale-down, on every running broker, at once and until that broker restarts. Safe to repeat.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [bytesPerSecond]
              properties:
                bytesPerSecond: { type: integer, format: int64, description: "For each broker, from 1024 to 2^40. 0 restores its settings." }
              additionalProperties: false
      responses:
        "200":
          description: The ordinals of the brokers, by outcome.
          content:
            application/json:
              schema:
                type: object
                required: [confirmed, unconfirmed]
                properties:
                  confirmed: { type: array, items: { type: integer }, description: These brokers use the rate. }
                  unconfirmed: { type: array, items: { type: integer }, description: "These did not confirm the rate." }
                additionalProperties: false
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }

  /v1/cluster/upgrade:
    post:
      operationId: upgradeCluster
      tags: [cluster]
      summary: Raise the cluster to the latest feature level.
      description: |
        Enables features that older releases cannot read. Afterwards those releases can neither open a data directory nor join the
        cluster. Returns 409 and changes nothing if a broker is down or runs an older release. Safe to repeat.
      responses:
        "200":
          description: All brokers are at the latest level.
          content:
            application/json:
              schema: { $ref: "#/components/schemas/FeatureLevels" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "409":
          description: A broker is down or runs an older release.
          content:
            application/problem+json:
              schema: { $ref: "#/components/schemas/Problem" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }

  /v1/standby/export:
    post:
      operationId: exportMetadata
      tags: [cluster]
      summary: Read what has changed in a part of the metadata, for another cluster's link.
      description: |
        Changes nothing. The items of a part are divided into 256 buckets by their names, and the response has the buckets
        whose digests differ from `have`. It fails unless it can read the whole part. It omits what the caller may not see.

        | Part | Items | Needs |
        |---|---|---|
        | `topics` | The revision of each topic's configs | `describe-configs` on the topic |
        | `groups` | The offsets, pending retries and settings of native groups | `describe` on the group and on the topic. Without `read` on the topic, retries are only counted |
        | `jobs` | Topic IDs, with all queues and schedules of those topics | `describe` on the cluster, `read` on the topic, and `describe` on each of its queues |
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [part]
              properties:
                part: { type: string, description: "`topics`, `groups` or `jobs`." }
                topics: { type: array, items: { type: string }, description: Only these topics. By default all. }
                groups: { type: array, items: { type: string }, description: Only these groups. By default all. }
                have: { type: object, additionalProperties: { type: string }, description: "The digests of the caller's buckets, by index." }
                from: { type: integer, minimum: 0, maximum: 255, description: The `next` of the previous page. }
      responses:
        "200":
          description: A page of about 4 MiB at most.
          content:
            application/json:
              schema:
                type: object
                required: [level, next]
                properties:
                  level: { type: integer, description: The feature level that a standby needs for this. }
                  buckets:
                    type: array
                    description: Each has its `index`, and unless it is empty, its `digest` and its items.
                    items: { type: object, additionalProperties: true }
                  next: { type: integer, description: "The bucket after this page, or 256 on the last one." }
                  coverage: { type: string, description: "For `jobs`. Pages fit together only if they have the same." }
                  withheld: { type: integer, description: "For `groups`, with `describe` on the cluster. The number of groups that use the topics, and that the caller may not describe." }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }

  /v1/standby/topics/{topic}/partitions/{partition}:
    get:
      operationId: exportQueueProgress
      tags: [cluster]
      summary: Read the progress of all queues on a partition, for another cluster's link.
      description: Needs `read` on the topic, and `describe` on the cluster and on each of the queues.
      parameters:
        - { name: topic, in: path, required: true, description: The topic's name., schema: { type: string } }
        - { name: partition, in: path, required: true, description: The partition., schema: { type: integer, minimum: 0 } }
        - { name: topicId, in: query, required: true, description: The topic's ID., schema: { $ref: "#/components/schemas/UUID" } }
        - { name: unless, in: query, description: "Omit `queues` if they still have this digest.", schema: { type: string } }
        - name: standby
          in: query
          description: |
            Identifies the caller. If `unless` is the digest that it got last, a queue may have a `change` instead of
            its `state`, and unchanged queues are omitted.
          schema: { $ref: "#/components/schemas/UUID" }
      responses:
        "200":
          description: The progress, in the encoding of backups.
          content:
            application/json:
              schema:
                type: object
                required: [level, digest, end]
                properties:
                  level: { type: integer, description: The feature level that a standby needs for this. }
                  queues: { type: array, items: { type: object, additionalProperties: true } }
                  digest: { type: string }
                  end: { type: integer, format: int64, description: The progress refers only to lower offsets. }
                  bytes: { type: integer, format: int64, description: The estimated size of all whole states. }
                  idle: { type: string, description: How long no worker has held a job or asked for one. Absent if none is known. }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "409":
          description: |
            The partition is unknown, or its topic has another ID. `Skein-Reason` is `unknown-topic` if the cluster
            knows that no topic ever had this ID.
          content:
            application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
        "421": { $ref: "#/components/responses/Misdirected" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }

  /v1/backups:
    post:
      operationId: createBackup
      tags: [cluster]
      summary: Take a backup cut now, and wait for it.
      description: |
        The cut has everything that was acknowledged before the request. It is consistent, and the store has all of its objects.
        This can take minutes while records are being uploaded. Returns 503 with the cause if attempts fail for ten seconds.
        Its Skein-Reason is `store-mismatch` if this broker has found that the object store is not the cluster's.
      responses:
        "200":
          description: The cut can be restored.
          content:
            application/json:
              schema:
                type: object
                required: [key, cluster, time, consistent, bytes]
                properties:
                  key: { type: string, description: The key of the cut in the store. }
                  cluster: { type: string, format: uuid }
                  time: { type: string, format: date-time }
                  consistent: { type: boolean }
                  bytes: { type: integer, description: "The size of the cut, without records." }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "409":
          description: Backups are off.
          content:
            application/problem+json:
              schema: { $ref: "#/components/schemas/Problem" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }

  /v1/backups/adopt:
    post:
      operationId: adoptStore
      tags: [cluster]
      summary: Make the brokers' object store this cluster's own.
      description: |
        Needed after a move to another store, or after the data directories were restored from a copy. Any other copy of the cluster
        loses the store, and this one deletes what it does not need. Safe to repeat.
      responses:
        "204":
          description: The cluster owns the store.
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "409":
          description: The broker has no store, or other brokers use another one.
          content:
            application/problem+json:
              schema: { $ref: "#/components/schemas/Problem" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }

  /v1/links:
    get:
      operationId: listLinks
      tags: [cluster]
      summary: Describe the links and their mirror topics.
      responses:
        "200":
          description: The links by name, with what the reachable brokers report.
          content:
            application/json:
              schema: { type: array, items: { $ref: "#/components/schemas/Link" } }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /v1/links/{link}/sync:
    post:
      operationId: syncLink
      tags: [cluster]
      summary: Copy a link's metadata and committed offsets now.
      description: >-
        Returns 503 if the source cannot be read.
      parameters:
        - { name: link, in: path, required: true, description: The link's name., schema: { type: string } }
      responses:
        "200":
          description: What was copied.
          content:
            application/json:
              schema: { $ref: "#/components/schemas/LinkSync" }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404":
          description: The broker's links file has no such link.
          content:
            application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
        "421": { $ref: "#/components/responses/Misdirected" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }

  /v1/links/{link}/promote:
    post:
      operationId: promoteLink
      tags: [cluster]
      summary: Turn mirrors into ordinary topics without losing a record.
      description: >-
        Makes one attempt for each topic, which pauses its writes for at most 4 seconds. Repeat the request
        while a topic has a problem.
      parameters:
        - { name: link, in: path, required: true, description: The link's name., schema: { type: string } }
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                topics:
                  type: array
                  items: { type: string }
                  description: Defaults to all topics of the link, except excluded mirrors whose topic the source has deleted.
                quiet: { type: string, default: 30s, description: How long the source must have had no writes of its own. }
                dryRun: { type: boolean, description: Only report the problems for which a promotion would wait. }
      responses:
        "200":
          description: The outcome for each topic.
          content:
            application/json:
              schema: { type: array, items: { $ref: "#/components/schemas/LinkOutcome" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404":
          description: The broker's links file has no such link.
          content:
            application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
        "409":
          description: The link has no topics.
          content:
            application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }

  /v1/links/{link}/failover:
    post:
      operationId: failoverLink
      tags: [cluster]
      summary: Turn mirrors into ordinary topics without the source.
      description: >-
        Records that were not mirrored are lost. Repeat the request while a topic has a problem.
        If the source has deleted all topics of the link, this releases their names and lists only failures.
      parameters:
        - { name: link, in: path, required: true, description: The link's name., schema: { type: string } }
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                topics: { type: array, items: { type: string }, description: Defaults to all topics of the link. }
                margin: { type: integer, format: int64, default: 1000000, description: Offsets to skip after the source's known end. }
      responses:
        "200":
          description: The outcome for each topic.
          content:
            application/json:
              schema: { type: array, items: { $ref: "#/components/schemas/LinkOutcome" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404":
          description: The broker's links file has no such link.
          content:
            application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
        "409":
          description: The link has no topics.
          content:
            application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }

  /v1/restore/accounts:
    get:
      operationId: describeRestoredAccounts
      tags: [restore]
      summary: Find out whether the cluster has removed accounts, which a backup or a file could bring back.
      responses:
        "200":
          description: The fields are false or absent if authentication is off.
          content:
            application/json:
              schema:
                type: object
                required: [mayHaveRemovals]
                properties:
                  mayHaveRemovals: { type: boolean, description: "The cluster may have removed a user, ACL or quota, or has restored some, so it rejects further ones." }
                  removedUsers: { type: array, items: { type: string }, description: "Digests of the last 1,000 users that were deleted and not created again. `broker apply` reads them." }
                  removedAcls: { type: array, items: { type: string }, description: "Likewise for allowing ACLs. `broker link check` reads them too." }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /v1/restore/metadata:
    post:
      operationId: restoreMetadata
      tags: [restore]
      summary: Add the topics, groups, accounts and schemas of a backup.
      description: >-
        New topics reject writes until their restore is finished. Nothing that exists is replaced, and
        no committed offset is lowered. Offsets apply only to unfinished topics that the same document lists.
        Accounts get 409 if the cluster may have removed one.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [source]
              properties:
                source: { type: string, maxLength: 200, description: The key of the cut. It only labels the topics. }
                document: { type: object, description: "A part of the cut's document, of at most 64 MiB." }
                backupRetentionMs: { type: integer, format: int64, minimum: 0, maximum: 31536000000, description: "Raises the cluster's `backup-retention`, unless all brokers set one." }
      responses:
        "200":
          description: The document was applied.
          content:
            application/json:
              schema:
                type: object
                properties:
                  topics: { type: array, items: { type: object, additionalProperties: true }, description: "The document's topics, with their `id` and `import` in this cluster." }
                  activeGroups: { type: array, items: { type: string }, description: "Groups with members, which were left alone." }
                  accountsIgnored: { type: boolean, description: "Authentication is off, so the accounts were left out." }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/RestoreMismatch" }
        "409": { $ref: "#/components/responses/RestoreMismatch" }
        "413": { $ref: "#/components/responses/TooLarge" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "429": { $ref: "#/components/responses/Busy" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }

  /v1/restore/topics/{topic}/partitions/{partition}:
    post:
      operationId: restoreRecords
      tags: [restore]
      summary: Write record batches at their original offsets.
      description: >-
        The body holds all records from `from` up to `to`; other offsets in that range stay without
        records, and those after the last batch get the current append time. The broker ignores what the partition already has, and writes nothing if the partition
        ends below `from`. Any broker accepts the request.
      parameters:
        - { name: topic, in: path, required: true, description: The topic's name., schema: { type: string } }
        - { name: partition, in: path, required: true, description: The partition., schema: { type: integer, minimum: 0 } }
        - { name: topicId, in: query, required: true, description: The topic's id in this cluster., schema: { type: string, format: uuid } }
        - { name: from, in: query, description: The first offset of the range., schema: { type: integer, format: int64, minimum: 0, default: 0 } }
        - { name: to, in: query, description: The offset after the range., schema: { type: integer, format: int64, minimum: 0, default: 0 } }
        - { name: lost, in: query, description: How many offsets at the end of the range are lost in the backup. They become a margin., schema: { type: integer, format: int64, minimum: 0, default: 0 } }
        - { name: start, in: query, description: The partition's first readable offset., schema: { type: integer, format: int64, minimum: 0, default: 0 } }
      requestBody:
        description: Stored record batches in ascending order, of at most `memory-budget` bytes.
        content:
          application/octet-stream: { schema: { type: string, format: binary } }
      responses:
        "200":
          description: The partition's progress.
          content:
            application/json:
              schema:
                type: object
                required: [end]
                properties:
                  end: { type: integer, format: int64, description: The high watermark. }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/RestoreMismatch" }
        "409": { $ref: "#/components/responses/RestoreMismatch" }
        "413": { $ref: "#/components/responses/TooLarge" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "429": { $ref: "#/components/responses/Busy" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "507": { $ref: "#/components/responses/DiskFull" }

  /v1/restore/topics/{topic}/finish:
    post:
      operationId: finishRestore
      tags: [restore]
      summary: Open a restored topic to writes.
      description: Responds with 503 while a partition has not reached its end.
      parameters:
        - { name: topic, in: path, required: true, description: The topic's name., schema: { type: string } }
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [topicId, ends]
              properties:
                topicId: { type: string, format: uuid }
                ends: { type: array, items: { type: integer, format: int64 }, description: The high watermark that each partition must have reached. }
                margins: { $ref: "#/components/schemas/Margins" }
      responses:
        "204": { description: The topic is open. }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/RestoreMismatch" }
        "409": { $ref: "#/components/responses/RestoreMismatch" }
        "413": { $ref: "#/components/responses/TooLarge" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "429": { $ref: "#/components/responses/Busy" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }

  /v1/cluster/recover:
    post:
      operationId: recoverCluster
      tags: [cluster]
      summary: Recover ranges that have permanently lost their quorum.
      description: >-
        Forcibly closes the ranges that lost a majority of their replicas with the given disks, and resumes
        them on the surviving replicas. Records stored only on the lost disks are lost, and those disks can
        never rejoin. Each log skips a margin of offsets to avoid reusing any.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [lost]
              properties:
                lost:
                  description: The replicas whose disks are lost, as listed in their generations.
                  type: array
                  minItems: 1
                  items: { $ref: "#/components/schemas/Replica" }
                margin: { type: integer, format: int64, minimum: 0, description: "Offsets to skip after the highest known offset of each log. 0 selects 1,000,000." }
              additionalProperties: false
      responses:
        "200":
          description: The disks were declared lost.
          content:
            application/json:
              schema:
                type: object
                required: [ranges, gone]
                properties:
                  ranges: { type: array, items: { $ref: "#/components/schemas/GenerationID" }, description: Generations that will be closed once all their surviving replicas are up. }
                  gone: { type: array, items: { $ref: "#/components/schemas/GenerationID" }, description: Generations with no surviving replica. }
                additionalProperties: false
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "409": { description: This broker has no peers to recover from., content: { application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } } } }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }

  /v1/brokers/{ordinal}:
    parameters:
      - $ref: "#/components/parameters/Ordinal"
    get:
      operationId: describeBroker
      tags: [cluster]
      summary: Get a broker's status and its view of the ranges, through any broker.
      responses:
        "200":
          description: The broker.
          content:
            application/json: { schema: { $ref: "#/components/schemas/Survey" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /v1/brokers/{ordinal}/logs:
    parameters:
      - $ref: "#/components/parameters/Ordinal"
    get:
      operationId: listHoldings
      tags: [cluster]
      summary: List the logs stored on a broker.
      parameters:
        - { name: after, in: query, description: "The last log of the previous page, as TOPIC_ID/PARTITION.", schema: { type: string } }
        - { name: limit, in: query, description: Maximum number of logs to return., schema: { type: integer, minimum: 1, maximum: 10000, default: 1000 } }
      responses:
        "200":
          description: A page of logs, ordered by topic ID and partition.
          content:
            application/json:
              schema:
                type: object
                required: [logs, more]
                properties:
                  logs: { type: array, items: { $ref: "#/components/schemas/Holding" } }
                  more: { type: boolean, description: Whether another page follows. }
                additionalProperties: false
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /v1/brokers/{ordinal}/logs/{topic}/{partition}/sum:
    parameters:
      - $ref: "#/components/parameters/Ordinal"
      - { name: topic, in: path, required: true, description: The topic ID., schema: { $ref: "#/components/schemas/UUID" } }
      - { name: partition, in: path, required: true, schema: { type: integer, minimum: 0 } }
    get:
      operationId: sumLog
      tags: [cluster]
      summary: Checksum an offset range of a log, to compare replicas.
      description: >-
        The broker reads and verifies the range, serving one such request at a time. The checksums of
        consecutive ranges add up, modulo 2^64, to the checksum of the combined range.
      parameters:
        - { name: from, in: query, description: First offset., schema: { type: integer, format: int64, minimum: 0, default: 0 } }
        - { name: to, in: query, description: "End offset, exclusive. Defaults to the end of the log.", schema: { type: integer, format: int64, minimum: 0 } }
        - { name: maxBytes, in: query, description: Approximate limit on bytes read. The response reports the offset reached., schema: { type: integer, minimum: 1, maximum: 16777216, default: 4194304 } }
      responses:
        "200":
          description: The checksum.
          content:
            application/json: { schema: { $ref: "#/components/schemas/Sum" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /v1/generations:
    get:
      operationId: listGenerations
      tags: [cluster]
      summary: List the generations that covered a token, with the reason for each.
      description: Returns the latest 100, oldest first. Without `token` or `key`, covers the whole ring.
      parameters:
        - { name: token, in: query, description: A position on the token ring., schema: { $ref: "#/components/schemas/Token" } }
        - { name: key, in: query, description: "A key to hash to a token, as the `ring` partitioner does.", schema: { type: string, minLength: 1, maxLength: 255 } }
      responses:
        "200":
          description: The generations.
          content:
            application/json:
              schema: { type: array, items: { $ref: "#/components/schemas/Generation" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }

  /v1/openapi.yaml:
    get:
      operationId: openapi
      tags: [cluster]
      summary: Get this OpenAPI document.
      security: []
      responses:
        "200":
          description: The document as YAML.
          content:
            application/yaml:
              schema: { type: object }

  /status:
    get:
      operationId: status
      tags: [cluster]
      summary: Check a listener. Ports 9250, 9251 and 9252 each return their own text.
      responses:
        "200":
          description: The listener is serving requests.
          content:
            text/plain:
              schema:
                type: string
                pattern: "^(Client discovery|Producer|Consumer) server listening on [0-9]+\n$"
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "503":
          description: The broker has just started and does not lead any range yet.
          headers:
            Retry-After: { $ref: "#/components/headers/RetryAfter" }
            Skein-Reason: { $ref: "#/components/headers/Reason" }
          content:
            text/plain:
              schema: { type: string }

  /healthz/live:
    get:
      operationId: live
      tags: [cluster]
      summary: Check liveness (ports 9250 and 9253).
      description: Over HTTP/1.x, a broker responds even at its connection limit.
      security: []
      responses:
        "200":
          description: The process is responsive.
          headers:
            Cache-Control: { $ref: "#/components/headers/NoStore" }
          content:
            text/plain:
              schema: { type: string, const: "ok\n" }

  /healthz/ready:
    get:
      operationId: ready
      tags: [cluster]
      summary: Check readiness (ports 9250 and 9253).
      parameters:
        - name: caughtUp
          in: query
          description: >-
            Also require that the broker has caught up with the other replicas since it started.
            This is waived once no broker has been caught up for ten seconds, unless the state of a running broker is unknown.
          schema: { type: boolean, default: false }
      security: []
      responses:
        "400": { $ref: "#/components/responses/BadRequest" }
        "200":
          description: The broker is ready.
          headers:
            Cache-Control: { $ref: "#/components/headers/NoStore" }
          content:
            application/json: { schema: { $ref: "#/components/schemas/Readiness" } }
        "503":
          description: The broker is not ready. The body lists the reasons.
          headers:
            Retry-After: { $ref: "#/components/headers/RetryAfter" }
            Skein-Reason: { $ref: "#/components/headers/Reason" }
            Cache-Control: { $ref: "#/components/headers/NoStore" }
          content:
            application/json: { schema: { $ref: "#/components/schemas/Readiness" } }

  /metrics:
    get:
      operationId: metrics
      tags: [cluster]
      summary: Get Prometheus metrics (port 9253 only).
      security: []
      responses:
        "200":
          description: Metrics.
          content:
            text/plain:
              schema: { type: string }
            application/openmetrics-text:
              schema: { type: string }

  /registry:
    get:
      operationId: getRegistry
      tags: [schemas]
      summary: Check that the registry is served.
      responses:
        "200":
          description: An empty object.
          content: { application/json: { schema: { type: object } } }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }

  /registry/contexts:
    get:
      operationId: listSchemaContexts
      tags: [schemas]
      summary: List the schema contexts.
      parameters:
        - { name: contextPrefix, in: query, schema: { type: string }, description: "List only contexts with this prefix, such as `.st`." }
        - { $ref: "#/components/parameters/RegistryOffset" }
        - { $ref: "#/components/parameters/RegistryLimit" }
      responses:
        "200":
          description: The default context, `.`, and those in which the caller may describe something.
          content: { application/json: { schema: { type: array, items: { type: string } } } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /registry/contexts/{context}:
    parameters:
      - { name: context, in: path, required: true, schema: { type: string }, description: "A context, such as `.staging`." }
    delete:
      operationId: deleteSchemaContext
      tags: [schemas]
      summary: Delete the config and mode of a context that has no subjects.
      responses:
        "204": { description: The context does not exist any more. }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "422": { $ref: "#/components/responses/RegistryError" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }

  /registry/exporters:
    get:
      operationId: listSchemaExporters
      tags: [schemas]
      summary: List the exporters.
      responses:
        "200":
          description: An empty list, because exporters are not supported.
          content: { application/json: { schema: { type: array, items: { type: string } } } }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
    post:
      operationId: createSchemaExporter
      tags: [schemas]
      summary: Fails, because exporters are not supported.
      responses:
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "422": { $ref: "#/components/responses/RegistryError" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }

  /registry/schemas/types:
    get:
      operationId: listSchemaTypes
      tags: [schemas]
      summary: List the schema formats.
      responses:
        "200":
          description: The formats.
          content: { application/json: { schema: { type: array, items: { type: string } } } }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }

  /registry/schemas:
    get:
      operationId: listSchemas
      tags: [schemas]
      summary: List the versions of all subjects that the caller may read.
      parameters:
        - { $ref: "#/components/parameters/RegistryPrefix" }
        - { $ref: "#/components/parameters/RegistryDeleted" }
        - { $ref: "#/components/parameters/RegistryLatestOnly" }
        - { name: aliases, in: query, description: Add `aliases` to the first listed version of each subject., schema: { type: boolean, default: false } }
        - { $ref: "#/components/parameters/RegistryOffset" }
        - { $ref: "#/components/parameters/RegistryLimit" }
      responses:
        "200":
          description: The versions, by subject and number.
          content: { application/json: { schema: { type: array, items: { $ref: "#/components/schemas/SchemaVersion" } } } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /registry/schemas/ids/{id}:
    parameters:
      - { $ref: "#/components/parameters/RegistryId" }
    get:
      operationId: getSchema
      tags: [schemas]
      summary: Get a schema by its id.
      parameters:
        - { $ref: "#/components/parameters/RegistryScope" }
        - { $ref: "#/components/parameters/RegistryFormat" }
      responses:
        "200":
          description: The schema.
          content: { application/json: { schema: { $ref: "#/components/schemas/SchemaVersion" } } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/RegistryError" }
        "422": { $ref: "#/components/responses/RegistryError" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /registry/schemas/ids/{id}/schema:
    parameters:
      - { $ref: "#/components/parameters/RegistryId" }
    get:
      operationId: getSchemaText
      tags: [schemas]
      summary: Get the text of a schema by its id.
      parameters:
        - { $ref: "#/components/parameters/RegistryScope" }
        - { $ref: "#/components/parameters/RegistryFormat" }
      responses:
        "200":
          description: The schema as it is.
          content: { application/json: { schema: {} }, text/plain: { schema: { type: string } } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/RegistryError" }
        "422": { $ref: "#/components/responses/RegistryError" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /registry/schemas/ids/{id}/subjects:
    parameters:
      - { $ref: "#/components/parameters/RegistryId" }
    get:
      operationId: listSubjectsOfSchema
      tags: [schemas]
      summary: List the subjects that have a schema.
      parameters:
        - { $ref: "#/components/parameters/RegistryScope" }
        - { $ref: "#/components/parameters/RegistryDeleted" }
        - { $ref: "#/components/parameters/RegistryOffset" }
        - { $ref: "#/components/parameters/RegistryLimit" }
      responses:
        "200":
          description: Their names.
          content: { application/json: { schema: { type: array, items: { type: string } } } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/RegistryError" }
        "422": { $ref: "#/components/responses/RegistryError" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /registry/schemas/ids/{id}/versions:
    parameters:
      - { $ref: "#/components/parameters/RegistryId" }
    get:
      operationId: listVersionsOfSchema
      tags: [schemas]
      summary: List the versions that have a schema.
      parameters:
        - { $ref: "#/components/parameters/RegistryScope" }
        - { $ref: "#/components/parameters/RegistryDeleted" }
        - { $ref: "#/components/parameters/RegistryOffset" }
        - { $ref: "#/components/parameters/RegistryLimit" }
      responses:
        "200":
          description: The versions.
          content: { application/json: { schema: { type: array, items: { type: object, properties: { subject: { type: string }, version: { type: integer } } } } } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/RegistryError" }
        "422": { $ref: "#/components/responses/RegistryError" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /registry/schemas/guids/{guid}:
    parameters:
      - { $ref: "#/components/parameters/RegistryGuid" }
    get:
      operationId: getSchemaByGuid
      tags: [schemas]
      summary: Get a schema by its GUID.
      parameters:
        - { $ref: "#/components/parameters/RegistryFormat" }
      responses:
        "200":
          description: The schema.
          content: { application/json: { schema: { $ref: "#/components/schemas/SchemaVersion" } } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/RegistryError" }
        "422": { $ref: "#/components/responses/RegistryError" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /registry/schemas/guids/{guid}/ids:
    parameters:
      - { $ref: "#/components/parameters/RegistryGuid" }
    get:
      operationId: listIdsOfGuid
      tags: [schemas]
      summary: List the ids of the schema with a GUID.
      parameters:
        - { $ref: "#/components/parameters/RegistryOffset" }
        - { $ref: "#/components/parameters/RegistryLimit" }
      responses:
        "200":
          description: The ids, in the default context.
          content: { application/json: { schema: { type: array, items: { type: object, properties: { context: { type: string }, id: { type: integer } } } } } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/RegistryError" }
        "422": { $ref: "#/components/responses/RegistryError" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /registry/subjects:
    get:
      operationId: listSubjects
      tags: [schemas]
      summary: List the subjects that the caller may describe.
      parameters:
        - { $ref: "#/components/parameters/RegistryPrefix" }
        - { $ref: "#/components/parameters/RegistryDeleted" }
        - { $ref: "#/components/parameters/RegistryDeletedOnly" }
        - { $ref: "#/components/parameters/RegistryOffset" }
        - { $ref: "#/components/parameters/RegistryLimit" }
      responses:
        "200":
          description: Their names.
          content: { application/json: { schema: { type: array, items: { type: string } } } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /registry/subjects/{subject}:
    parameters:
      - { $ref: "#/components/parameters/RegistrySubject" }
    post:
      operationId: lookUpSchema
      tags: [schemas]
      summary: Find the version of a subject that has a schema.
      parameters:
        - { $ref: "#/components/parameters/RegistryNormalize" }
        - { $ref: "#/components/parameters/RegistryDeleted" }
        - { $ref: "#/components/parameters/RegistryFormat" }
      requestBody: { $ref: "#/components/requestBodies/SchemaVersion" }
      responses:
        "200":
          description: The version.
          content: { application/json: { schema: { $ref: "#/components/schemas/SchemaVersion" } } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/RegistryError" }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "422": { $ref: "#/components/responses/RegistryError" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
    delete:
      operationId: deleteSubject
      tags: [schemas]
      summary: Delete all versions of a subject.
      parameters:
        - { $ref: "#/components/parameters/RegistryPermanent" }
      responses:
        "200":
          description: Their numbers.
          content: { application/json: { schema: { type: array, items: { type: integer } } } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/RegistryError" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "422": { $ref: "#/components/responses/RegistryError" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }

  /registry/subjects/{subject}/metadata:
    parameters:
      - { $ref: "#/components/parameters/RegistrySubject" }
    get:
      operationId: getSchemaVersionByMetadata
      tags: [schemas]
      summary: Get the latest version that has the given metadata properties.
      parameters:
        - { name: key, in: query, explode: true, schema: { type: array, items: { type: string } }, description: The name of a property. Repeatable. }
        - { name: value, in: query, explode: true, schema: { type: array, items: { type: string } }, description: The value for each key. }
        - { $ref: "#/components/parameters/RegistryDeleted" }
        - { $ref: "#/components/parameters/RegistryFormat" }
      responses:
        "200":
          description: The version.
          content: { application/json: { schema: { $ref: "#/components/schemas/SchemaVersion" } } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/RegistryError" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /registry/subjects/{subject}/versions:
    parameters:
      - { $ref: "#/components/parameters/RegistrySubject" }
    get:
      operationId: listSchemaVersions
      tags: [schemas]
      summary: List the versions of a subject.
      parameters:
        - { $ref: "#/components/parameters/RegistryDeleted" }
        - { $ref: "#/components/parameters/RegistryDeletedOnly" }
        - { $ref: "#/components/parameters/RegistryOffset" }
        - { $ref: "#/components/parameters/RegistryLimit" }
      responses:
        "200":
          description: Their numbers.
          content: { application/json: { schema: { type: array, items: { type: integer } } } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/RegistryError" }
        "503": { $ref: "#/components/responses/Unavailable" }
    post:
      operationId: registerSchema
      tags: [schemas]
      summary: Add a schema to a subject, unless it is there.
      parameters:
        - { $ref: "#/components/parameters/RegistryNormalize" }
        - { $ref: "#/components/parameters/RegistryFormat" }
      requestBody: { $ref: "#/components/requestBodies/SchemaVersion" }
      responses:
        "200":
          description: The new or existing version.
          content: { application/json: { schema: { $ref: "#/components/schemas/SchemaVersion" } } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "409": { $ref: "#/components/responses/RegistryError" }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "422": { $ref: "#/components/responses/RegistryError" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }

  /registry/subjects/{subject}/versions/{version}:
    parameters:
      - { $ref: "#/components/parameters/RegistrySubject" }
      - { $ref: "#/components/parameters/RegistryVersion" }
    get:
      operationId: getSchemaVersion
      tags: [schemas]
      summary: Get a version of a subject.
      parameters:
        - { $ref: "#/components/parameters/RegistryDeleted" }
        - { $ref: "#/components/parameters/RegistryFormat" }
      responses:
        "200":
          description: The version.
          content: { application/json: { schema: { $ref: "#/components/schemas/SchemaVersion" } } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/RegistryError" }
        "422": { $ref: "#/components/responses/RegistryError" }
        "503": { $ref: "#/components/responses/Unavailable" }
    delete:
      operationId: deleteSchemaVersion
      tags: [schemas]
      summary: Delete a version of a subject.
      parameters:
        - { $ref: "#/components/parameters/RegistryPermanent" }
      responses:
        "200":
          description: Its number.
          content: { application/json: { schema: { type: integer } } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/RegistryError" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "422": { $ref: "#/components/responses/RegistryError" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }

  /registry/subjects/{subject}/versions/{version}/schema:
    parameters:
      - { $ref: "#/components/parameters/RegistrySubject" }
      - { $ref: "#/components/parameters/RegistryVersion" }
    get:
      operationId: getSchemaVersionText
      tags: [schemas]
      summary: Get the text of a version.
      parameters:
        - { $ref: "#/components/parameters/RegistryDeleted" }
        - { $ref: "#/components/parameters/RegistryFormat" }
      responses:
        "200":
          description: The schema as it is.
          content: { application/json: { schema: {} }, text/plain: { schema: { type: string } } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/RegistryError" }
        "422": { $ref: "#/components/responses/RegistryError" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /registry/subjects/{subject}/versions/{version}/referencedby:
    parameters:
      - { $ref: "#/components/parameters/RegistrySubject" }
      - { $ref: "#/components/parameters/RegistryVersion" }
    get:
      operationId: listSchemaReferrers
      tags: [schemas]
      summary: List the schemas that refer to a version.
      parameters:
        - { $ref: "#/components/parameters/RegistryOffset" }
        - { $ref: "#/components/parameters/RegistryLimit" }
      responses:
        "200":
          description: Their ids.
          content: { application/json: { schema: { type: array, items: { type: integer } } } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/RegistryError" }
        "422": { $ref: "#/components/responses/RegistryError" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /registry/compatibility/subjects/{subject}/versions:
    parameters:
      - { $ref: "#/components/parameters/RegistrySubject" }
    post:
      operationId: checkSchema
      tags: [schemas]
      summary: Check whether a subject would accept a schema.
      parameters:
        - { $ref: "#/components/parameters/RegistryNormalize" }
        - { $ref: "#/components/parameters/RegistryVerbose" }
      requestBody: { $ref: "#/components/requestBodies/SchemaVersion" }
      responses:
        "200":
          description: The verdict.
          content: { application/json: { schema: { $ref: "#/components/schemas/SchemaCheck" } } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "422": { $ref: "#/components/responses/RegistryError" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }

  /registry/compatibility/subjects/{subject}/versions/{version}:
    parameters:
      - { $ref: "#/components/parameters/RegistrySubject" }
      - { $ref: "#/components/parameters/RegistryVersion" }
    post:
      operationId: checkSchemaAgainstVersion
      tags: [schemas]
      summary: Check a schema against one version.
      parameters:
        - { $ref: "#/components/parameters/RegistryNormalize" }
        - { $ref: "#/components/parameters/RegistryVerbose" }
      requestBody: { $ref: "#/components/requestBodies/SchemaVersion" }
      responses:
        "200":
          description: The verdict.
          content: { application/json: { schema: { $ref: "#/components/schemas/SchemaCheck" } } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/RegistryError" }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "422": { $ref: "#/components/responses/RegistryError" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }

  /registry/config:
    get:
      operationId: getRegistryConfig
      tags: [schemas]
      summary: Get the default config.
      parameters:
        - { $ref: "#/components/parameters/RegistryDefault" }
      responses:
        "200":
          description: The settings.
          content: { application/json: { schema: { $ref: "#/components/schemas/SchemaConfig" } } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "503": { $ref: "#/components/responses/Unavailable" }
    put:
      operationId: setRegistryConfig
      tags: [schemas]
      summary: Change the default config.
      requestBody: { $ref: "#/components/requestBodies/SchemaConfig" }
      responses:
        "200":
          description: The settings of the request.
          content: { application/json: { schema: { $ref: "#/components/schemas/SchemaConfig" } } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "422": { $ref: "#/components/responses/RegistryError" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
    delete:
      operationId: resetRegistryConfig
      tags: [schemas]
      summary: Remove the default config, which resets the level to BACKWARD.
      responses:
        "200":
          description: The previous settings.
          content: { application/json: { schema: { $ref: "#/components/schemas/SchemaConfig" } } }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "422": { $ref: "#/components/responses/RegistryError" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }

  /registry/config/{subject}:
    parameters:
      - { $ref: "#/components/parameters/RegistrySubject" }
    get:
      operationId: getSubjectConfig
      tags: [schemas]
      summary: Get a subject's config.
      parameters:
        - { $ref: "#/components/parameters/RegistryDefault" }
      responses:
        "200":
          description: The settings.
          content: { application/json: { schema: { $ref: "#/components/schemas/SchemaConfig" } } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/RegistryError" }
        "503": { $ref: "#/components/responses/Unavailable" }
    put:
      operationId: setSubjectConfig
      tags: [schemas]
      summary: Change a subject's config.
      requestBody: { $ref: "#/components/requestBodies/SchemaConfig" }
      responses:
        "200":
          description: The settings of the request.
          content: { application/json: { schema: { $ref: "#/components/schemas/SchemaConfig" } } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "422": { $ref: "#/components/responses/RegistryError" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
    delete:
      operationId: resetSubjectConfig
      tags: [schemas]
      summary: Make a subject use the default config.
      responses:
        "200":
          description: The previous settings.
          content: { application/json: { schema: { $ref: "#/components/schemas/SchemaConfig" } } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/RegistryError" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "422": { $ref: "#/components/responses/RegistryError" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }

  /registry/mode:
    get:
      operationId: getRegistryMode
      tags: [schemas]
      summary: Get the default mode.
      parameters:
        - { $ref: "#/components/parameters/RegistryDefault" }
      responses:
        "200":
          description: The mode.
          content: { application/json: { schema: { $ref: "#/components/schemas/SchemaMode" } } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "503": { $ref: "#/components/responses/Unavailable" }
    put:
      operationId: setRegistryMode
      tags: [schemas]
      summary: Set the default mode.
      parameters:
        - { $ref: "#/components/parameters/RegistryForce" }
      requestBody: { $ref: "#/components/requestBodies/SchemaMode" }
      responses:
        "200":
          description: The new mode.
          content: { application/json: { schema: { $ref: "#/components/schemas/SchemaMode" } } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "422": { $ref: "#/components/responses/RegistryError" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
    delete:
      operationId: resetRegistryMode
      tags: [schemas]
      summary: Remove the default mode.
      responses:
        "200":
          description: The previous mode.
          content: { application/json: { schema: { $ref: "#/components/schemas/SchemaMode" } } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }

  /registry/mode/{subject}:
    parameters:
      - { $ref: "#/components/parameters/RegistrySubject" }
    get:
      operationId: getSubjectMode
      tags: [schemas]
      summary: Get a subject's mode.
      parameters:
        - { $ref: "#/components/parameters/RegistryDefault" }
      responses:
        "200":
          description: The mode.
          content: { application/json: { schema: { $ref: "#/components/schemas/SchemaMode" } } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/RegistryError" }
        "503": { $ref: "#/components/responses/Unavailable" }
    put:
      operationId: setSubjectMode
      tags: [schemas]
      summary: Set a subject's mode.
      parameters:
        - { $ref: "#/components/parameters/RegistryForce" }
      requestBody: { $ref: "#/components/requestBodies/SchemaMode" }
      responses:
        "200":
          description: The new mode.
          content: { application/json: { schema: { $ref: "#/components/schemas/SchemaMode" } } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "422": { $ref: "#/components/responses/RegistryError" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
    delete:
      operationId: resetSubjectMode
      tags: [schemas]
      summary: Make a subject use the default mode.
      responses:
        "200":
          description: The previous mode.
          content: { application/json: { schema: { $ref: "#/components/schemas/SchemaMode" } } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "401": { $ref: "#/components/responses/Unauthenticated" }
        "403": { $ref: "#/components/responses/Forbidden" }
        "404": { $ref: "#/components/responses/RegistryError" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }

components:
  securitySchemes:
    basic:
      type: http
      scheme: basic
      description: A user name and password.
    bearer:
      type: http
      scheme: bearer
      description: An API token, or a JWT from the configured OIDC issuer or from Kubernetes. The stream route also accepts a feed token.
    cookie:
      type: apiKey
      in: cookie
      name: skein_token
      description: A bearer token for a browser EventSource. Only the stream route accepts it.

  parameters:
    RegistryId: { name: id, in: path, required: true, schema: { type: integer }, description: A schema id. }
    RegistryGuid: { name: guid, in: path, required: true, schema: { type: string }, description: A schema GUID. }
    RegistrySubject: { name: subject, in: path, required: true, schema: { type: string }, description: "A subject, such as `orders-value` or `:.staging:orders-value`. Config and mode also take a context, such as `:.staging:`." }
    RegistryVersion: { name: version, in: path, required: true, schema: { type: string }, description: A number or `latest`. }
    RegistryDeleted: { name: deleted, in: query, schema: { type: boolean, default: false }, description: Include soft-deleted versions. }
    RegistryDeletedOnly: { name: deletedOnly, in: query, schema: { type: boolean, default: false }, description: List only what is soft-deleted. }
    RegistryLatestOnly: { name: latestOnly, in: query, schema: { type: boolean, default: false }, description: List one version of each subject. }
    RegistryPrefix: { name: subjectPrefix, in: query, schema: { type: string }, description: "List only subjects with this prefix, which may start with a context or with `:*:` for all." }
    RegistryOffset: { name: offset, in: query, schema: { type: integer }, description: Entries to skip. }
    RegistryLimit: { name: limit, in: query, schema: { type: integer }, description: "Entries to return, if positive." }
    RegistryFormat: { name: format, in: query, schema: { type: string }, description: "`serialized` returns Protobuf as a base64 file descriptor, and `resolved` Avro with its references inline." }
    RegistryScope: { name: subject, in: query, schema: { type: string }, description: "Selects the context of the id: a context such as `:.staging:`, a subject, or `:*:` for any." }
    RegistryNormalize: { name: normalize, in: query, schema: { type: boolean, default: false }, description: Store the normalized text. Equivalent schemas match either way. }
    RegistryVerbose: { name: verbose, in: query, schema: { type: boolean, default: false }, description: "Ignored, because reasons are always listed." }
    RegistryPermanent: { name: permanent, in: query, schema: { type: boolean, default: false }, description: Free what was soft-deleted. Its records can no longer be decoded. }
    RegistryForce: { name: force, in: query, schema: { type: boolean, default: false }, description: Enter import mode although there are schemas. }
    RegistryDefault: { name: defaultToGlobal, in: query, schema: { type: boolean, default: false }, description: Return the default instead of 404. }
    Ordinal: { name: ordinal, in: path, required: true, description: The broker's ordinal., schema: { type: integer, minimum: 0 } }
    Topic:
      name: topic
      in: path
      required: true
      description: >-
        1 to 249 characters from A-Z a-z 0-9 . _ -, except "." and "..". The names of internal topics, such as
        __topics, and the prefix __skein. are reserved.
      schema: { type: string }
    Group:
      name: group
      in: path
      required: true
      description: 1 to 255 bytes of UTF-8 without control characters.
      schema: { type: string }
    Queue:
      name: queue
      in: path
      required: true
      description: 1 to 255 bytes of UTF-8 without control characters. Queues and groups share their names.
      schema: { type: string }
    JobID:
      name: id
      in: path
      required: true
      description: "`TOPIC:PARTITION:OFFSET:TIMESTAMP`. The timestamp may be left out. An SQS `MessageId` works too."
      schema: { type: string, examples: ["images:4:17:1798268895947"] }
    DeadLetterID:
      name: id
      in: query
      description: Select the letters of these jobs, up to 1,000. An id without an open letter matches nothing.
      schema: { type: array, items: { type: string } }
    DeadLetterLetter:
      name: letter
      in: query
      description: Select these letters, up to 1,000, each as `PARTITION:OFFSET` in the dead-letter topic.
      schema: { type: array, items: { type: string } }
    DeadLetterClosed:
      name: closed
      in: query
      description: >-
        Include the retried and discarded letters. If `after` is the cursor of an action, include only those that were
        closed since it began.
      schema: { type: boolean }
    DeadLetterError:
      name: error
      in: query
      description: Select one error group, by its name or by any error in it.
      schema: { type: string }
    FailureLocation:
      name: location
      in: query
      description: Select the jobs that failed at this location, or with `(unknown)` those without one.
      schema: { type: string }
    DeadLetterAfter:
      name: after
      in: query
      description: The `next` of the previous response, or the `start` of a dry run. Repeat the other parameters with it.
      schema: { type: string }
    DeadLetterTopic:
      name: deadLetterTopic
      in: query
      description: Where to look for the queue's letters, such as `dlq-cycles` or a former setting. The default is the current setting.
      schema: { type: string }
    QueueReceipt:
      name: receipt
      in: query
      description: Receipts from receive. The query and the body together have 1 to 1,000.
      schema: { type: array, items: { type: string } }
    Lease:
      name: lease
      in: query
      description: The duration of the lease from now, `1s` to `12h`. Defaults to the queue's `lease`.
      schema: { type: string }
    TransactionalId:
      name: id
      in: path
      required: true
      description: A Kafka producer's `transactional.id`.
      schema: { type: string }
    LagCluster:
      name: cluster
      in: path
      required: true
      description: Cluster name. The broker's own cluster is `skein` by default.
      schema: { type: string }
    LagGroup:
      name: consumer
      in: path
      required: true
      description: Group name. Encode a slash as %2F.
      schema: { type: string }
    ConsumerID:
      name: consumerId
      in: query
      description: Required, except for a consumer that registered with a JSON body on port 9252.
      schema: { type: string }
    Wait:
      name: wait
      in: query
      description: >-
        How long to wait for records: a duration (500ms, 10s) or integer milliseconds. The default is 0, and
        the limit max-poll-wait (30s).
      schema: { type: string }
    MaxBytes:
      name: maxBytes
      in: query
      description: >-
        Approximate limit on record bytes in the response, up to max-poll-bytes (2 MiB). The first record is
        returned even if it is larger.
      schema: { type: integer, minimum: 1 }
    Schema:
      name: schema
      in: query
      description: >-
        Validate each value, which must be JSON, against a schema of the subject `TOPIC-value`, and store it in
        Confluent's framing: `latest` or a schema id. A null value stays null. A mismatch gets 400 with
        `Skein-Reason: schema-violation`, and nothing is written. Not allowed with record batches.
      schema: { type: string }
    KeySchema:
      name: keySchema
      in: query
      description: >-
        Like `schema`, for keys and the subject `TOPIC-key`. The key of a record may then be any JSON. Records are
        partitioned by the encoded key.
      schema: { type: string }
    ProtoMessage:
      name: protoMessage
      in: query
      description: The Protobuf message of the values. Defaults to the first in the schema. Requires `schema`.
      schema: { type: string }
    KeyProtoMessage:
      name: keyProtoMessage
      in: query
      description: Like `protoMessage`, for keys. Requires `keySchema`.
      schema: { type: string }
    Decode:
      name: decode
      in: query
      description: >-
        Return keys and values as JSON if they name a schema, in Confluent's framing or in the header
        `__key_schema_id` or `__value_schema_id`. One that cannot be decoded is returned in base64,
        with the reason. Requires a JSON response, which is then also a poll's default.
      schema: { type: boolean, default: false }
    Raw:
      name: raw
      in: query
      description: >-
        Return each value with its exact bytes instead of as embedded JSON: UTF-8 as a string with `"text": true`,
        and other bytes in base64. Makes JSON a poll's default. Not allowed with `decode`.
      schema: { type: boolean, default: false }
    MaxRecords:
      name: maxRecords
      in: query
      description: Maximum number of records in the response.
      schema: { type: integer, minimum: 1 }
    Ack:
      name: ack
      in: query
      required: true
      description: >-
        The poll id of a response that has been processed and is to be committed, or `none`. A commit also accepts an
        event id of a group stream, which covers that event and all earlier ones. A value that cannot be such an id,
        such as `undefined`, gets 400.
      schema: { type: string, minLength: 1, maxLength: 64 }

    ExpectedTopicID:
      name: topicId
      in: query
      description: The Skein-Topic-Id of an earlier response. Detects a re-created topic or a different cluster.
      schema: { type: string, format: uuid }

    Ahead:
      name: ahead
      in: query
      description: >-
        Prefetches records. Used with `ack`, it lists the latest Skein-Poll-Id received from each broker,
        separated by commas. Responses up to those stay unacknowledged, and the poll continues after them.
        Later ones count as lost. `ack` then also commits earlier responses, but only those of the same broker
        (the part of the id before the dot), so acknowledge each response.
      schema: { type: string }

    Chunks:
      name: chunks
      in: query
      description: >-
        Whether a plain JSON or binary response has one record batch per partition or as many as fit. Defaults
        to `all`. In implicit mode, it defaults to `one` unless the partition has more than 256 records waiting.
      schema: { type: string, enum: [one, all] }
    Local:
      name: local
      in: query
      description: >-
        Read only partitions that this broker leads. A long poll returns early if the consumer's assignment
        changes. Assumed in implicit mode for clients that poll all brokers at once without `wait` or `ack`.
      schema: { type: boolean, default: false }

    RegisterConsumerID:
      name: consumerId
      in: query
      description: 1 to 255 bytes. `consumer_id` is an alias.
      schema: { type: string }
    RegisterGroup:
      name: group
      in: query
      description: Group name. Defaults to `default`.
      schema: { type: string }
    RegisterTopic:
      name: topic
      in: query
      description: Topic to subscribe to. Repeatable. A missing topic is consumed once it is created.
      explode: true
      schema: { type: array, items: { type: string } }
    OnNewGroup:
      name: onNewGroup
      in: query
      schema: { $ref: "#/components/schemas/StartPolicy" }
    RegisterFrom:
      name: from
      in: query
      description: Alias of `onNewGroup`.
      schema: { $ref: "#/components/schemas/StartPolicy" }
    RegisterGroupID:
      name: groupId
      in: query
      description: Alias of `group`.
      schema: { type: string }
    RegisterAckMode:
      name: ackMode
      in: query
      schema: { $ref: "#/components/schemas/AckMode" }
    IdleTimeout:
      name: idleTimeout
      in: query
      description: >-
        How long the consumer may be inactive before it is removed. At least 10s. The default and maximum is
        consumer-idle-timeout.
      schema: { type: string, examples: ["45s"] }

  requestBodies:
    SchemaVersion:
      required: true
      content: { application/json: { schema: { $ref: "#/components/schemas/SchemaVersion" } } }
    SchemaConfig:
      required: true
      content: { application/json: { schema: { $ref: "#/components/schemas/SchemaConfig" } } }
    SchemaMode:
      required: true
      content: { application/json: { schema: { $ref: "#/components/schemas/SchemaMode" } } }
    ConsumerInfo:
      required: false
      content:
        application/json:
          schema: { $ref: "#/components/schemas/ConsumerInfo" }

  headers:
    QueueCreated:
      description: Present if the request created the queue, or subscribed an existing queue to the topic.
      schema: { type: string, enum: [queue, subscription] }
    AcksPending:
      description: The receipts in `ack` are not confirmed, and must be acknowledged again.
      schema: { type: string, const: respond-async }
    LostAcks:
      description: The indexes in `ack`, from 0 and separated by commas, of the receipts whose leases were lost.
      schema: { type: string }
    RetryAfter:
      description: Seconds to wait before retrying.
      schema: { type: integer, minimum: 1 }
    Reason:
      description: Machine-readable cause.
      schema: { type: string, enum: [busy, unavailable, shutting-down, withdrawn, disk-full, backlog-full, throttled, connection-quota, sequence-gap, standby, store-mismatch] }
    Assignment:
      description: A hash of the consumer's partitions as this broker knows them. It changes on a rebalance and when a topic is re-created.
      schema: { type: string }
    PollID:
      description: Identifies this response in `ack`.
      schema: { type: string }
    Ack:
      description: >-
        Result of acknowledging the previous response. `committed`: this request committed it. `partial`: some
        partitions have since been reassigned, or over 32 responses are open and a later one commits it.
        `repeated`: it was already committed. `unknown`: it is not this
        consumer's unacknowledged response. A poll's commit is written within 200 ms; only a commit
        request confirms that it is durable.
      schema: { type: string, enum: [committed, partial, repeated, unknown] }
    TopicID:
      description: The id of the topic, which changes when the topic is re-created.
      schema: { type: string, format: uuid }
    Damaged:
      description: >-
        Records skipped because they are damaged or missing on disk, as `topic/partition:from-to` with `to`
        exclusive. Repeatable.
      schema: { type: string }
    Skipped:
      description: >-
        Offsets that retention deleted before the group read them, as `topic/partition:from-to` with `to`
        exclusive, separated by commas. On a compacted topic, a range can also mean that tombstones within
        it were removed. Its remaining records are delivered.
      schema: { type: string }
    NoStore:
      schema: { type: string, const: no-store }

  responses:
    RegistryError:
      description: The registry rejected the request, or lacks what it names.
      content:
        application/problem+json:
          schema:
            allOf:
              - { $ref: "#/components/schemas/Problem" }
              - required: [error_code, message]
                properties:
                  error_code: { type: integer, description: "Confluent's code, such as 40401 for an unknown subject." }
                  message: { type: string }
    Unauthenticated:
      description: Credentials are missing, wrong, expired or revoked (Skein-Reason `unauthenticated`).
      headers:
        WWW-Authenticate:
          description: The Basic and Bearer challenges. Browsers receive only Bearer.
          schema: { type: string }
      content:
        application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
    Forbidden:
      description: The principal lacks a permission (Skein-Reason `forbidden`), or the browser's origin is not allowed (`cross-origin`).
      content:
        application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
    Registered:
      description: Registered.
      headers:
        Skein-Ack-Mode:
          description: Confirms the ack mode.
          schema: { $ref: "#/components/schemas/AckMode" }
      content:
        text/html:
          schema: { type: string, enum: [OK, Already registered] }
    BadRequest:
      description: >-
        The request is invalid and had no effect. `detail` gives the cause and the allowed values. Skein-Reason `no-archive`
        means that a topic cannot be tiered, because the broker has no object store.
      content:
        application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
    NotFound:
      description: The topic (Skein-Reason `unknown-topic`), group or queue (`unknown-queue`) does not exist. The request had no effect.
      content:
        application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
    JobGone:
      description: The job's record has been deleted.
      content:
        application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
    QueueConflict:
      description: >-
        All leases were lost (Skein-Reason `lease-lost`), the queue has other settings or Kafka members (`queue-in-use`),
        or a consumer group has its name. The request had no effect.
      content:
        application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
    ScheduleNotFound:
      description: The schedule (Skein-Reason `unknown-schedule`) or its topic (`unknown-topic`) does not exist.
      content:
        application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
    ScheduleConflict:
      description: The topic is a mirror, or other requests kept replacing the schedule. The request had no effect.
      content:
        application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
    AccountNotFound:
      description: The user, token or ACL does not exist.
      content:
        application/problem+json:
          schema: { $ref: "#/components/schemas/Problem" }
    AccountsConflict:
      description: Authentication is off, or a limit is reached (100 tokens per user, 2 MiB in total).
      content:
        application/problem+json:
          schema: { $ref: "#/components/schemas/Problem" }
    Timeout:
      description: The body did not arrive in time. The request had no effect.
      content:
        application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
    NotRegistered:
      description: The consumer is not registered, or its membership has ended. Register again.
      content:
        application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
    TooLarge:
      description: The body or a record exceeds the limit given in `detail`. The request had no effect.
      content:
        application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
    UnsupportedEncoding:
      description: The Content-Encoding is not gzip, zstd, deflate, snappy or identity. The request had no effect.
      headers:
        Accept-Encoding:
          schema: { type: string }
      content:
        application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
    RestoreMismatch:
      description: >-
        The topic is missing or is not being restored from this cut, or a schema id is taken. With this status or 400,
        Skein-Reason `schemas-rejected` or `accounts-rejected` names the part of the document that failed.
      content:
        application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
    Misdirected:
      description: This broker does not know the leader. The request had no effect; try another broker.
      content:
        application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
    Busy:
      description: >-
        A memory or count limit was reached; retry later. The request had no effect, except that a poll's
        `ack` may have been applied.
      headers:
        Retry-After: { $ref: "#/components/headers/RetryAfter" }
        Skein-Reason: { $ref: "#/components/headers/Reason" }
      content:
        application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
    Internal:
      description: Internal error. See the broker's log.
      content:
        application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
    Unavailable:
      description: >-
        Temporarily unavailable, for example during shutdown. The request had no effect; retry later. Skein-Reason
        `standby` means that the queue's jobs run at the source of a link, until that link is promoted or failed over.
      headers:
        Retry-After: { $ref: "#/components/headers/RetryAfter" }
        Skein-Reason: { $ref: "#/components/headers/Reason" }
      content:
        application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
    Unknown:
      description: The outcome is unknown. Retry the request, with the same Idempotency-Key when producing.
      content:
        application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
    DiskFull:
      description: A disk is full, or the topic takes too much space. The request had no effect; retry when space is available.
      headers:
        Retry-After: { $ref: "#/components/headers/RetryAfter" }
        Skein-Reason: { $ref: "#/components/headers/Reason" }
      content:
        application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }

  schemas:
    Problem:
      description: Problem details (RFC 9457).
      type: object
      required: [type, title, status, detail]
      properties:
        type: { type: string, const: about:blank }
        title: { type: string }
        status: { type: integer, minimum: 400, maximum: 599 }
        detail: { type: string, description: Human-readable cause and allowed values. }
        hint: { type: string, description: The cause and the remedy of an error whose detail is a fixed string. }
        lost: { type: array, items: { type: string }, description: The receipts whose leases were lost. }
        record: { type: integer, minimum: 1, description: "The record that violates its schema, counted from 1." }
        part: { type: string, enum: [key, value], description: The part of that record. }
        schemaId: { type: integer, minimum: 1, description: The schema that it violates. }
        path: { type: string, description: "The field at fault, such as $.items[2].price." }
    SchemaVersion:
      type: object
      description: Has at least one of `schema`, `metadata` and `ruleSet`.
      properties:
        subject: { type: string }
        guid: { type: string, description: A request sets it only in import mode. }
        metadata: { type: [object, "null"], description: "`tags`, `properties` and `sensitive`. A registration without it keeps that of the latest version." }
        ruleSet: { type: [object, "null"], description: "`domainRules`, `encodingRules`, `migrationRules` and `enableAt`, which clients run. Kept like `metadata`." }
        version: { type: integer, description: A request sets it only in import mode. }
        id: { type: integer, description: A request sets it only in import mode. }
        schemaType: { type: string, enum: [AVRO, PROTOBUF, JSON], default: AVRO }
        schema: { type: string, description: At most 1 MiB. Protobuf may also be a base64 file descriptor. }
        references:
          type: array
          items:
            type: object
            required: [name, subject, version]
            properties:
              name: { type: string, description: The type name or file that the schema imports. }
              subject: { type: string }
              version: { type: integer }
        deleted: { type: boolean }
        aliases: { type: array, items: { type: string }, description: Only in a list with `aliases=true`. }
    SchemaCheck:
      type: object
      required: [is_compatible, messages]
      properties:
        is_compatible: { type: boolean }
        messages: { type: array, items: { type: string } }
    SchemaConfig:
      type: object
      properties:
        compatibility: { $ref: "#/components/schemas/SchemaCompatibility" }
        compatibilityLevel: { $ref: "#/components/schemas/SchemaCompatibility" }
        normalize: { type: boolean }
        alias: { type: [string, "null"], description: The subject that this one stands for. An empty string removes it. }
        compatibilityGroup: { type: [string, "null"], description: A metadata property. Only versions with the same value are compared. At most 512 bytes. }
        defaultMetadata: { type: [object, "null"], description: "A new version's metadata is merged over it. At most 256 KiB; `{}` removes it." }
        overrideMetadata: { type: [object, "null"], description: It is merged over a new version's metadata. }
        defaultRuleSet: { type: [object, "null"], description: Like `defaultMetadata` for rules. }
        overrideRuleSet: { type: [object, "null"], description: Like `overrideMetadata` for rules. }
    SchemaCompatibility:
      description: PUT uses the field `compatibility`, and other methods return `compatibilityLevel`. In PUT, `DEFAULT` removes the level.
      type: string
      enum: [NONE, BACKWARD, BACKWARD_TRANSITIVE, FORWARD, FORWARD_TRANSITIVE, FULL, FULL_TRANSITIVE, DEFAULT]
    SchemaMode:
      type: object
      required: [mode]
      properties:
        mode: { type: string, enum: [READWRITE, READONLY, READONLY_OVERRIDE, IMPORT] }
    Link:
      type: object
      required: [name, sync, topics]
      properties:
        name: { type: string }
        servers: { type: array, items: { type: string } }
        sync: { $ref: "#/components/schemas/LinkSync" }
        topics:
          type: array
          items:
            type: object
            required: [name, state]
            properties:
              name: { type: string }
              state: { type: string, enum: [following, draining, failing-over, done] }
              partitions: { type: array, items: { $ref: "#/components/schemas/LinkPartition" } }
              standby: { type: boolean, description: Its queues and schedules run at the source. }
        retired:
          type: array
          description: The topics that keep the records of those that the source has deleted.
          items:
            type: object
            required: [name, formerName, time]
            properties:
              name: { type: string, description: Equals `formerName` until the topic has been renamed. }
              formerName: { type: string }
              time: { type: string, format: date-time, description: When the link followed the deletion. }
              keptUntil: { type: string, format: date-time, description: Absent if it does not expire. }
    LinkSync:
      description: The latest copy of a link's metadata.
      type: object
      properties:
        time: { type: string, format: date-time, description: When the source was last read. }
        problems: { type: array, items: { type: string } }
        topicProblems:
          type: array
          description: Those of `problems` that concern a single topic.
          items:
            type: object
            required: [topic, text]
            properties:
              topic: { type: string }
              text: { type: string }
        notes: { type: array, items: { type: string }, description: What does not carry over. }
        schemas: { type: string, format: date-time, description: When the source's schema registry was last copied entirely. }
        jobs: { type: string, format: date-time, description: When the definitions of all queues and schedules were last copied. }
        groups: { type: array, items: { type: string }, description: Groups that are at the source's offsets. }
        behind: { type: array, items: { type: string }, description: Groups that wait for a mirror to catch up. }
        ahead: { type: array, items: { type: string }, description: Groups that have higher offsets here than at the source. }
        active: { type: array, items: { type: string }, description: "Groups that are left alone, because they are in use in this cluster." }
    Margins:
      type: array
      description: By partition, the runs of offsets that restores, failovers and recoveries skipped. They do not count as records or lag.
      items:
        type: [array, "null"]
        maxItems: 64
        items: { type: array, minItems: 2, maxItems: 2, items: { type: integer, format: int64 }, description: "The first offset, and the one after the last." }
    LinkPartition:
      type: object
      required: [partition, end]
      properties:
        partition: { type: integer, minimum: 0 }
        end: { $ref: "#/components/schemas/Offset" }
        sourceEnd: { type: integer, format: int64, description: "The source's end at `contact`. Absent if unknown." }
        contact: { type: string, format: date-time }
        skipped: { type: integer, format: int64, description: Offsets that the source deleted before this leader copied them. }
        problem: { type: string }
        continues: { type: boolean, description: "Set with `failed` if the mirror has lost records or forwards no writes, but still gets new records." }
        failed: { type: boolean, description: The problem is permanent. }
        note: { type: string, description: "What does not carry over: records that this cluster has lost, or a schema that its records name." }
        newest: { type: string, format: date-time, description: "In a failover, the append time of the last mirrored record." }
        queues:
          type: object
          description: The copy of its queues' progress. Absent if the link copies no queue of the topic.
          properties:
            time: { type: string, format: date-time, description: When the source had that progress. Absent if unknown. }
            problem: { type: string }
        margin:
          type: object
          description: The offsets that a failover left without records.
          properties: { from: { type: integer, format: int64 }, to: { type: integer, format: int64 } }
    LinkOutcome:
      type: object
      required: [topic]
      properties:
        topic: { type: string }
        problem: { type: string, description: Absent if the topic is open to clients or a dry run finds it ready. }
        failed: { type: boolean, description: A retry cannot succeed. }
        pausedMs: { type: integer, description: How long a promotion paused writes. }
        partitions: { type: array, items: { $ref: "#/components/schemas/LinkPartition" }, description: The mirrors as a failover stopped them. }
    Offset: { type: integer, format: int64, minimum: 0 }
    Token:
      description: >-
        A position on the ring, -2^63 to 2^63-1. Encoded as a string because some JSON parsers lose 64-bit
        precision.
      type: string
      pattern: "^-?[0-9]{1,19}$"
    Time: { type: string, format: date-time }
    UUID: { type: string, format: uuid }
    OffsetRange:
      description: Offsets from `from` (inclusive) to `to` (exclusive).
      type: object
      required: [from, to]
      properties:
        from: { $ref: "#/components/schemas/Offset" }
        to: { $ref: "#/components/schemas/Offset" }
      additionalProperties: false

    Receipt:
      description: The location of a written record.
      type: object
      required: [topic, partition, offset, generation, timestamp]
      properties:
        topic: { type: string }
        partition: { type: integer, minimum: 0 }
        offset: { $ref: "#/components/schemas/Offset" }
        generation: { type: integer, minimum: 1, description: Version of the generation that accepted the write. }
        timestamp: { type: integer, format: int64, description: Record timestamp in milliseconds since the epoch. }
        id: { $ref: "#/components/schemas/JobID" }
      additionalProperties: false

    Write:
      description: Either `record` or `records`, with the options of the same names in a produce request.
      type: object
      properties:
        record: { $ref: "#/components/schemas/RecordInput" }
        records:
          description: The body of a produce request. It needs `batches=true`.
          type: array
          minItems: 1
          items: { $ref: "#/components/schemas/RecordInput" }
        idempotencyKey: { type: string, minLength: 1, maxLength: 255 }
        partition: { type: integer, minimum: 0 }
        delay: { type: string }
        deliverAt: { type: string }
      additionalProperties: false

    WriteOutcome:
      description: The record's location if the status is 200, and otherwise the cause.
      type: object
      required: [status]
      properties:
        status: { type: integer, description: The status that a produce request would have had. }
        partition: { type: integer, minimum: 0 }
        offset: { $ref: "#/components/schemas/Offset" }
        timestamp: { type: integer, format: int64, description: Record timestamp in milliseconds since the epoch. }
        id: { $ref: "#/components/schemas/JobID" }
        records:
          description: The locations of a write with `records`, in their order.
          type: array
          items:
            type: object
            required: [partition, offset, timestamp, id]
            properties:
              partition: { type: integer, minimum: 0 }
              offset: { $ref: "#/components/schemas/Offset" }
              timestamp: { type: integer, format: int64 }
              id: { $ref: "#/components/schemas/JobID" }
            additionalProperties: false
        duplicate: { type: boolean, description: An earlier attempt stored the record. }
        detail: { type: string }
        reason: { type: string, description: As in Skein-Reason. }
        retryAfter: { type: integer, description: In seconds. }
      additionalProperties: false

    TransactionResult:
      type: object
      required: [status, writes]
      additionalProperties: false
      properties:
        status: { type: string, enum: [committed, pending] }
        jobIds:
          description: >-
            The job id of each record, in request order. It is null if the record is pending or was dropped. The list is
            absent if there are no records.
          type: array
          items: { type: [string, "null"] }
        writes:
          description: One item per partition. Its records have consecutive offsets, in request order.
          type: array
          items:
            type: object
            required: [topic, partition, records]
            additionalProperties: false
            properties:
              topic: { type: string }
              partition: { type: integer, minimum: 0 }
              records: { type: integer, minimum: 1 }
              offset: { type: integer, format: int64, minimum: 0, description: Of the first record. Absent until they are written. }
              dropped: { type: boolean, description: The topic was deleted before they were written. }
    BatchReceipt:
      description: The location of a written record batch.
      type: object
      required: [topic, partition, offset, records, generation, duplicate]
      properties:
        topic: { type: string }
        partition: { type: integer, minimum: 0 }
        offset: { $ref: "#/components/schemas/Offset" }
        records: { type: integer, minimum: 1, description: Number of records starting at `offset`. }
        generation: { type: integer, minimum: 1, description: Version of the generation that accepted the write. }
        duplicate: { type: boolean, description: Whether an earlier request had already written the batch. }
        leader: { type: integer, minimum: 0, description: Ordinal of the partition's leader. Only with `batchPartitions`. }
      additionalProperties: false

    BatchFailure:
      description: A record batch that failed in a request with `batchPartitions`.
      type: object
      required: [topic, partition, error, outcomeUnknown]
      properties:
        topic: { type: string }
        partition: { type: integer, minimum: 0 }
        error: { type: string }
        outcomeUnknown: { type: boolean, description: Whether the batch may have been written. }
      additionalProperties: false

    Value:
      description: Any JSON.
    Bytes: # Not a union, because generated TypeScript clients turn the strings of one into empty objects.
      description: 'A UTF-8 string, null, or {"$base64": "..."} for other bytes. In a request, also a number or boolean.'
    RecordInput:
      description: |
        One record of application/vnd.skein.records+json. The value is any JSON, which is stored as its text, or
        {"$text": "..."} (these characters), {"$base64": "..."} (these bytes), or null (no value). Produce ignores the
        fields that polls, reads and streams add, such as topic, partition and offset. Any other field is an error.
      type: object
      required: [value]
      properties:
        topic: { type: string, description: Required in a transaction. }
        partition: { type: integer, minimum: 0, description: Only in a transaction. }
        key: { description: "Bytes; with keySchema, any JSON." }
        value: { $ref: "#/components/schemas/Value" }
        text: { type: boolean, description: Store a string value without its quotes. }
        headers: { description: 'Bytes by name: {"name": V}, or to repeat a name [["name", V]] or [{"key": "name", "value": V}].' }
        timestamp: { description: "Milliseconds since the epoch, or an RFC 3339 string." }
    HeaderPair:
      type: array
      minItems: 2
      maxItems: 2
      items: { $ref: "#/components/schemas/Bytes" }
    Record:
      description: >-
        A record. A value that is valid JSON is embedded as JSON. Other text is a string, with "text": true on
        the record. Binary data and the JSON text null are encoded as {"$base64": "..."}. A null value means
        that the record has no value. Objects that start with `$base64` or `$text` are also base64, as is text
        above 16 MiB that escapes would make longer than base64. JSON that common parsers reject is returned as
        text: nesting over 60 levels, numbers over 300 characters or beyond float64, and unpaired surrogates.
      type: object
      required: [offset, timestamp, key, headers, value]
      properties:
        offset: { $ref: "#/components/schemas/Offset" }
        timestamp: { type: integer, format: int64, description: Milliseconds since the epoch. }
        key: { description: "Null, a string or {\"$base64\": \"...\"}; with keySchemaId, any JSON." }
        headers:
          type: array
          items: { $ref: "#/components/schemas/HeaderPair" }
        value: { $ref: "#/components/schemas/Value" }
        text: { type: boolean, description: "The value is plain text, not JSON." }
        schemaId: { type: integer, minimum: 1, description: The value is JSON that was decoded with this schema. }
        keySchemaId: { type: integer, minimum: 1, description: The key is JSON that was decoded with this schema. }
        decodeError: { type: string, description: "Why the value, which names a schema, was left in base64." }
        keyDecodeError: { type: string, description: "Why the key, which names a schema, was left in base64." }
      additionalProperties: false
    PlainChunk:
      description: "Values of consecutive records. A non-JSON value is a string or {\"$base64\": \"...\"}."
      type: object
      required: [topic, token, rangeIndex, version, startOffset, values]
      properties:
        topic: { type: string }
        token: { $ref: "#/components/schemas/Token" }
        rangeIndex: { type: integer, description: Always 0. }
        version: { type: integer, minimum: 1 }
        startOffset: { type: string, pattern: "^[0-9]+$", description: Offset of the first value. }
        values: { type: array, minItems: 1, items: { $ref: "#/components/schemas/Value" } }
      additionalProperties: false
    PollResult:
      type: object
      required: [pollId, batches]
      properties:
        pollId: { type: string, description: Send it as `ack` once all the records are processed. }
        batches:
          type: array
          items: { $ref: "#/components/schemas/RecordsChunk" }
      additionalProperties: false
    RecordsChunk:
      description: Records of one partition in order.
      type: object
      required: [topic, partition, token, generation, startOffset, records]
      properties:
        topic: { type: string }
        partition: { type: integer, minimum: 0 }
        token: { $ref: "#/components/schemas/Token" }
        generation: { type: integer, minimum: 1 }
        startOffset: { $ref: "#/components/schemas/Offset" }
        deliveries: { type: integer, minimum: 2, description: "Delivery count, including this delivery. Omitted on the first delivery." }
        records:
          type: array
          minItems: 1
          items: { $ref: "#/components/schemas/Record" }
      additionalProperties: false
    ReadPage:
      type: object
      required: [topic, partition, start, highWatermark, next, damaged, records]
      properties:
        topic: { type: string }
        partition: { type: integer, minimum: 0 }
        start: { $ref: "#/components/schemas/Offset" }
        highWatermark: { $ref: "#/components/schemas/Offset" }
        withheld: { type: integer, format: int64, minimum: 1, description: Offsets from `highWatermark` on that cannot be read until an open transaction ends. }
        next: { $ref: "#/components/schemas/Offset" }
        damaged:
          type: array
          items: { $ref: "#/components/schemas/OffsetRange" }
        records:
          type: array
          items: { $ref: "#/components/schemas/Record" }
      additionalProperties: false

    ConsumerInfo:
      type: object
      required: [id, topics]
      properties:
        id: { type: string, minLength: 1 }
        group: { type: string, description: Group name. Defaults to `default`. }
        topics:
          type: array
          minItems: 1
          items: { type: string }
        onNewGroup:
          oneOf:
            - { $ref: "#/components/schemas/StartPolicy" }
            - { type: integer, enum: [0, 1], description: "0 latest, 1 earliest." }
        ackMode: { $ref: "#/components/schemas/AckMode" }
        idleTimeout: { type: string, description: The same as the query parameter. }
      description: "`consumerId`, `groupId` and `from` are aliases of `id`, `group` and `onNewGroup`."
    StartPolicy: { type: string, enum: [latest, earliest, startFromLatest, startFromEarliest] }
    AckMode:
      description: >-
        Needed only on port 9252. There, the default is implicit: a request without `ack` acknowledges the last
        response, which can skip records. Port 9250 and streams are always explicit, and reject `implicit` with 400.
      type: string
      enum: [implicit, explicit]
    PartialCommit:
      type: object
      minProperties: 1
      properties:
        ack: { type: string, description: "The poll ID or stream event ID, if the query has no `ack`." }
        positions:
          type: array
          items:
            type: object
            required: [topic, partition, offset]
            properties:
              topic: { type: string }
              partition: { type: integer, minimum: 0 }
              offset:
                type: integer
                format: int64
                minimum: 0
                description: The next offset to consume. All earlier records are acknowledged.
        records:
          description: >-
            Redelivered records to acknowledge in the committed response. If this field is present, even if
            empty, `positions` does not acknowledge redelivered records.
          type: array
          items:
            type: object
            required: [topic, partition, offset]
            properties:
              topic: { type: string }
              partition: { type: integer, minimum: 0 }
              offset: { type: integer, format: int64, minimum: 0, description: The record's offset. }
        check:
          type: boolean
          description: >-
            Commits nothing. `Skein-Refused` names the partitions of the response whose records were revoked, as by
            a seek. Requires `ack`, and excludes the other fields.
        release:
          description: >-
            Gives back each partition's delivered records from an offset on, so that its next owner need not wait for
            them. Earlier records and redeliveries stay open. Requires `ack`, and excludes the other lists.
          type: array
          items:
            type: object
            required: [topic, partition, offset]
            properties:
              topic: { type: string }
              partition: { type: integer, minimum: 0 }
              offset: { type: integer, format: int64, minimum: 0, description: The first offset to give back. }

    TopicConfig:
      description: Topic settings. Omitted settings use the broker's default.
      type: object
      properties:
        retentionMs:
          type: integer
          format: int64
          minimum: -1
          not: { const: 0 }
          description: How long records are kept after they are appended. -1 is unlimited.
        retentionBytes:
          type: integer
          format: int64
          minimum: -1
          not: { const: 0 }
          description: Bytes retained per partition. -1 is unlimited.
        maxRecordBytes:
          type: integer
          minimum: 1
          description: Maximum record size, including key and headers. For Kafka clients it limits the compressed batch.
        segmentBytes:
          type: integer
          format: int64
          minimum: 65536
          maximum: 1099511627776
          description: Size at which a log rolls to a new segment.
        segmentMs:
          type: integer
          format: int64
          minimum: 1000
          description: Age at which a log rolls to a new segment.
        partitioner:
          type: string
          enum: [ring, murmur2, crc32, fnv1a]
          description: Maps keys to partitions. Fixed at creation, by default as `murmur2`. A topic without it uses `ring`.
        cleanupPolicy:
          type: string
          enum: [delete, compact, "compact,delete", none]
          description: Whether retention, compaction or both discard old records. Compaction gets 400 while a queue reads the topic, and so does a queue on a compacted topic.
        deleteRetentionMs:
          type: integer
          format: int64
          minimum: 0
          description: How long compaction keeps a tombstone. By default, for one day and until every consumer group has read it.
        minCompactionLagMs:
          type: integer
          format: int64
          minimum: 0
          description: Minimum age of a record before it is compacted.
        retainUnsettled:
          type: boolean
          description: >-
            Unset, `retentionMs` deletes no unfinished job of a queue, except of SQS queues and share groups. With true, no limit
            deletes a record until every queue has settled it, even before the first queue exists; `retentionBytes` then limits
            the backlog, and compaction is excluded. With false, unfinished jobs expire.
        keepKeyOrder:
          type: boolean
          description: >-
            Whether groups and queues with key order get each key's records in order after partitions are added.
            Adding partitions sets it to true, unless it is false.
        remoteStorage:
          type: boolean
          description: Whether archived records may leave the brokers' disks. Needs `archive-url`, and excludes compaction. Defaults to true if a local retention is set.
        localRetentionMs:
          type: integer
          format: int64
          minimum: -1
          description: With `remoteStorage`, how long records stay on the disks. -1 is unlimited.
        localRetentionBytes:
          type: integer
          format: int64
          minimum: -1
          description: With `remoteStorage`, the bytes of each partition that stay on the disks. -1 is unlimited.
        timestampType:
          type: string
          enum: [CreateTime, LogAppendTime]
          description: Whether records have the producer's or the broker's timestamp.
        kafka:
          type: object
          additionalProperties: { type: string }
          description: Configs as a Kafka client wrote them, unless another field shows the same.
      additionalProperties: false
    TopicPatch:
      description: Settings to apply. null or "default" is the broker's default. Strings take units ("7d", "1y", "365 days", "1Gi") or "unlimited".
      type: object
      properties:
        retentionMs: { type: [integer, string, "null"], format: int64, minimum: -1 }
        retentionBytes: { type: [integer, string, "null"], format: int64, minimum: -1 }
        maxRecordBytes: { type: [integer, string, "null"], minimum: 1 }
        segmentBytes: { type: [integer, string, "null"], format: int64, minimum: 65536 }
        segmentMs: { type: [integer, string, "null"], format: int64, minimum: 1000 }
        partitioner: { type: [string, "null"] }
        cleanupPolicy: { type: [string, "null"] }
        deleteRetentionMs: { type: [integer, string, "null"], format: int64, minimum: 0 }
        minCompactionLagMs: { type: [integer, string, "null"], format: int64, minimum: 0 }
        timestampType: { type: [string, "null"] }
        retainUnsettled: { type: [boolean, string, "null"] }
        keepKeyOrder: { type: [boolean, string, "null"] }
        remoteStorage: { type: [boolean, string, "null"] }
        localRetentionMs: { type: [integer, string, "null"], format: int64, minimum: -1 }
        localRetentionBytes: { type: [integer, string, "null"], format: int64, minimum: -1 }
      additionalProperties: false
    NewTopic:
      type: object
      required: [name]
      properties:
        name: { type: string, pattern: "^[A-Za-z0-9._-]{1,249}$" }
        partitions:
          type: integer
          minimum: 1
          maximum: 12288
          description: >-
            Can be raised later. Unless default-partitions is set, defaults
            to 4 per broker, with the broker count rounded up to 3·2^k.
        config: { $ref: "#/components/schemas/TopicPatch" }
        dryRun: { type: boolean, description: Only validate the request. }
      additionalProperties: false
    Topic:
      type: object
      required: [name, id, partitions, config, state, created, updated, effectiveConfig]
      properties:
        name: { type: string }
        id: { $ref: "#/components/schemas/UUID" }
        partitions: { type: integer, minimum: 1 }
        initialPartitions: { type: integer, minimum: 1, description: "The count at creation, if partitions were added." }
        usage:
          type: object
          description: Only in a list that asks for it, and absent if the leader of some partition has not responded.
          required: [bytes, recordsPerSecond]
          properties:
            bytes: { type: integer, format: int64, description: "One copy on the brokers' disks, without the archive." }
            recordsPerSecond: { type: number, description: Written over the last minute. }
        growths:
          type: array
          description: When partitions were added, oldest first. Holds the first and the latest 63.
          items:
            type: object
            required: [from, time]
            properties:
              from: { type: integer, minimum: 1, description: The partition count before. }
              time: { $ref: "#/components/schemas/Time" }
        keyOrder:
          type: object
          description: The state of `keepKeyOrder`.
          properties:
            boundaries:
              type: array
              description: The growths whose earlier records may still exist, oldest first.
              items:
                type: object
                required: [from, to, ends, time]
                properties:
                  from: { type: integer, minimum: 1, description: The partition count before. }
                  to: { type: integer, minimum: 2, description: The partition count after. }
                  ends: { type: array, items: { $ref: "#/components/schemas/Offset" }, description: "By partition, the end offset at the growth." }
                  time: { $ref: "#/components/schemas/Time" }
            growingTo: { type: integer, description: The partition count of a growth in progress. }
            attempt: { type: integer, description: Counts the growths that began. }
            unannounced: { type: boolean, description: "The setting was turned on after creation, so the next growth needs every broker." }
        layout: { type: integer, description: Opaque placement of the partitions on the ring. }
        creator: { type: string, description: The principal whose topic and partition limits it counts against. }
        import:
          type: object
          description: Set on a topic that a link or a restore created. Clients can write to it once the state is `done`.
          required: [state, source]
          properties:
            state: { type: string, enum: [restoring, following, draining, failing-over, done, retiring, retired] }
            source: { type: string, description: The link or backup. }
            sourceId: { type: string, description: The topic's ID there. }
            producerScopes: { type: string, description: "The principals, one per line, by which a Skein source scopes the IDs of forwarded producers." }
            epoch: { type: integer, description: Counts the changes of state. }
            formerIds: { type: string, description: "The topic's IDs before `sourceId`, separated by spaces." }
            jobs: { type: boolean, description: "The link copies its queues and schedules, which start to run once the state is `done`." }
            sourceCluster: { type: string, description: The Kafka ID of the cluster whose deletion of the topic a link follows. }
            formerName: { type: string, description: "In the state `retired`, the topic that the source has deleted." }
            retiredAtMs: { type: integer, format: int64, description: "When the state became `retired`, in ms since the epoch." }
        importEnds: { type: array, items: { $ref: "#/components/schemas/Offset" }, description: "By partition, the end of the mirror when a link opened the topic." }
        margins: { $ref: "#/components/schemas/Margins" }
        kafkaLimits: { type: boolean, description: "Set on every new topic. It has no effect." }
        config: { $ref: "#/components/schemas/TopicConfig" }
        state: { type: string, enum: [active, deleted] }
        created: { $ref: "#/components/schemas/Time" }
        updated: { $ref: "#/components/schemas/Time" }
        effectiveConfig:
          description: Settings in effect, including defaults.
          allOf:
            - $ref: "#/components/schemas/TopicConfig"
            - required: [retentionMs, retentionBytes, maxRecordBytes, segmentBytes, segmentMs]
        produceWarning:
          description: >-
            The latest warning of the past hour about a request that was rejected or probably not stored as its sender
            meant, such as a batch that became one record. Present only when describing a single topic.
          type: object
          required: [text, time, broker]
          properties:
            text: { type: string }
            time: { $ref: "#/components/schemas/Time" }
            broker: { type: integer, description: The broker that received the request and logged its sender. }
        kept:
          type: array
          items: { type: string }
          description: After a declaration, the settings that stay as they were, because the declared values keep fewer records.
        recordsToDelete:
          type: integer
          format: int64
          description: After a dry run, the number of records outside the retention limits. Absent if a leader did not respond, or if no reachable broker has some of the records.
        expired:
          type: array
          description: "`recordsToDelete` by partition, without the partitions that have none."
          items:
            type: object
            required: [partition, records, bySize]
            properties:
              partition: { type: integer }
              records: { type: integer, format: int64 }
              bySize: { type: integer, format: int64, description: The part of `records` that exceeds `retentionBytes`. }
        logs:
          description: Partition details. Present only when describing a single topic.
          type: array
          items: { $ref: "#/components/schemas/Log" }
      additionalProperties: false
    Log:
      description: A topic partition, with offsets from `start` (inclusive) to `end` (exclusive).
      type: object
      required: [partition, token, leader, generation, start, end, highWatermark, bytes, segments]
      properties:
        partition: { type: integer, minimum: 0 }
        token: { $ref: "#/components/schemas/Token" }
        leader: { type: [integer, "null"], minimum: 0, description: "The leader's ordinal, or null if unknown." }
        generation: { type: [integer, "null"], minimum: 1 }
        start: { $ref: "#/components/schemas/Offset" }
        end: { $ref: "#/components/schemas/Offset" }
        highWatermark: { $ref: "#/components/schemas/Offset", description: Records below this offset are on a quorum. }
        stableOffset: { $ref: "#/components/schemas/Offset", description: Where an open transaction holds back readers. Absent if none does. }
        bytes: { type: integer, format: int64, minimum: 0 }
        segments: { type: integer, minimum: 0 }
        oldest: { $ref: "#/components/schemas/Time" }
        newest: { $ref: "#/components/schemas/Time" }
        damaged:
          description: Offset ranges that are damaged or missing on disk.
          type: array
          items: { $ref: "#/components/schemas/OffsetRange" }
        repairing:
          type: boolean
          description: This broker has yet to copy the partition's last records. The offsets are the leader's, or at least those of the last leader change.
        endUnknown:
          type: boolean
          description: The offsets are lower bounds, because the leader did not respond.
        sizeUnknown:
          type: boolean
          description: The size, segments and times do not describe the partition, because neither this broker nor its leader has reported a complete copy.
      additionalProperties: false

    KafkaTransaction:
      type: object
      required: [id, state, producerId, producerEpoch, timeoutMs, updated, coordinator]
      properties:
        id: { type: string }
        state: { type: string, enum: [Empty, Ongoing, PrepareCommit, PrepareAbort, CompleteCommit, CompleteAbort] }
        producerId: { type: integer, format: int64 }
        producerEpoch: { type: integer }
        timeoutMs: { type: integer, format: int64 }
        started: { type: string, format: date-time, description: Absent before the producer's first transaction. }
        updated: { type: string, format: date-time }
        coordinator: { type: integer, description: The broker's ordinal. }
        partitions:
          type: array
          description: Those of an unfinished transaction.
          items:
            type: object
            required: [topic, partition]
            properties:
              topic: { type: string }
              partition: { type: integer }
            additionalProperties: false
        groups: { type: array, items: { type: string }, description: The groups whose offsets it commits. }
      additionalProperties: false
    GroupSummary:
      type: object
      required: [name, members, topics, lag]
      properties:
        name: { type: string }
        members: { type: integer, minimum: 0, description: Number of live members. }
        topics: { type: [array, "null"], items: { type: string } }
        lag: { type: integer, format: int64, minimum: 0, description: Records not consumed yet. }
        incomplete: { type: boolean, description: "Some of the group's partitions cannot be read, so its lag is unknown and `lag` must be ignored." }
        lagUnknown: { type: boolean, description: "The lag of some partitions is unknown (see GroupPartition), a Kafka group's members have left without a commit, or the caller may not describe a topic, so `lag` covers only the others." }
        kafka: { $ref: "#/components/schemas/KafkaGroup" }
        queue: { $ref: "#/components/schemas/QueueSettings", description: "Present for a work queue, whose lag is its backlog." }
      additionalProperties: false
    GroupDetail:
      type: object
      required: [name, epoch, members, partitions]
      properties:
        name: { type: string }
        epoch: { type: integer, minimum: 0, description: Increases when members join or leave. }
        members:
          type: array
          items: { $ref: "#/components/schemas/GroupMember" }
        partitions:
          type: array
          items: { $ref: "#/components/schemas/GroupPartition" }
        incomplete: { type: boolean, description: "Some ranges cannot be read, so the group may have offsets in further topics." }
        omitsTopics: { type: boolean, description: "The group also reads topics that the caller may not describe, which are left out." }
        kafka: { $ref: "#/components/schemas/KafkaGroup" }
        queue: { $ref: "#/components/schemas/QueueSettings", description: "Present for a work queue, whose lag is its backlog." }
      additionalProperties: false
    KafkaGroup:
      type: object
      description: Present only for a group that uses the Kafka protocol.
      required: [state, protocolType, protocol]
      properties:
        type: { type: string, enum: [consumer], description: Present if the group uses the consumer protocol (KIP-848) instead of the classic one. }
        state: { type: string, enum: [Empty, PreparingRebalance, CompletingRebalance, Reconciling, Stable] }
        protocolType: { type: string, description: For example `consumer` or `connect`. }
        protocol: { type: string, description: The assignment strategy. Empty in a classic group without members. }
      additionalProperties: false
    GroupLag:
      type: object
      required: [cluster, group, status, complete, lag, bytes, seconds, members, partitions]
      properties:
        cluster: { type: string }
        group: { type: string }
        status:
          type: string
          enum: [OK, WARN, ERR, UNKNOWN]
          description: UNKNOWN replaces OK if a partition is UNKNOWN, or with `omitsTopics`. The totals cover only the other partitions.
        cause: { type: string, description: "Why the status is not OK, and which members are affected." }
        complete: { type: number, minimum: 0, maximum: 1, description: Fraction of partitions with a full window of commits. }
        lag: { type: integer, minimum: 0, description: Number of unconsumed records. }
        bytes: { type: integer, minimum: 0, description: Size of the unconsumed records on disk. It is an estimate for a queue. }
        seconds: { type: number, minimum: 0, description: Age of the oldest unconsumed record. }
        members: { type: integer, minimum: 0, description: Number of members with assigned partitions. }
        desiredConsumers: { type: integer, minimum: 1, description: Members needed to keep up at the current rate per member. Omitted if unknown. }
        retries: { type: integer, minimum: 1, description: Failed records of a native group or a queue that will be retried. Those of a group are not part of `lag`. }
        recentDeadLetters: { type: integer, minimum: 1, description: "Dead letters of a native group since its partitions last changed leader, or of a queue since it was created." }
        retentionUsed: { type: number, minimum: 0, description: The highest `retentionUsed` of a consumer group's partitions. }
        lost: { type: integer, minimum: 1, description: The sum of `lost` over the partitions that have `lostAt`. }
        lostAt: { $ref: "#/components/schemas/Time", description: The latest `lostAt` of the partitions. }
        incomplete: { type: boolean, description: "Some ranges cannot be read, so the group may have offsets in further topics." }
        omitsTopics: { type: boolean, description: "The group also reads topics that the caller may not describe, which are left out." }
        unmonitored: { type: boolean, description: "The monitor is full (`lag-max-partitions`), so the status rests on one sample." }
        queue: { $ref: "#/components/schemas/QueueCounts", description: "Present for a work queue, whose lag is its backlog." }
        partitions: { type: array, items: { $ref: "#/components/schemas/PartitionLag" } }
      additionalProperties: false
    PartitionLag:
      type: object
      required: [topic, partition, status, complete, logStart, logEnd, lag, bytes, seconds, lost, retention, window]
      properties:
        topic: { type: string }
        partition: { type: integer, minimum: 0 }
        status:
          type: string
          enum: [OK, WARN, STOP, STALL, REWIND, UNKNOWN]
          description: UNKNOWN means that a Kafka member holds the partition, which has records, and has never committed there. Ignore `lag`, `bytes` and `seconds` then.
        cause: { type: string }
        complete: { type: number, minimum: 0, maximum: 1, description: Fraction of the window that is filled with commits. }
        owner: { type: string, description: Host of the assigned member. }
        clientId: { type: string }
        member: { type: string }
        logStart: { type: integer, minimum: 0 }
        logEnd: { type: integer, minimum: 0 }
        lag: { type: integer, minimum: 0 }
        bytes: { type: integer, minimum: 0 }
        seconds: { type: number, minimum: 0 }
        method: { type: string, enum: [exact, estimated, at-least], description: How `seconds` was determined. }
        retries: { type: integer, minimum: 1 }
        recentDeadLetters: { type: integer, minimum: 1 }
        lost: { type: integer, minimum: 0, description: "Records that were deleted before the group committed them. With `lostAt`, it includes those that the group has since skipped." }
        lostAt: { $ref: "#/components/schemas/Time", description: "When a consumer group's `lost` last grew. Omitted an hour later." }
        retentionUsed: { type: number, minimum: 0, description: "Share of `retentionMs` or `retentionBytes` that a consumer group's oldest unread record has used. From 0.8, the status is at least WARN." }
        retention: { type: number, minimum: 0, maximum: 1, description: "Fraction of retained records that are unconsumed. Near 1, retention may delete records before they are read." }
        queue: { $ref: "#/components/schemas/QueueCounts", description: "Present for a work queue. The offsets of its window count acknowledged records." }
        waitsFor: { $ref: "#/components/schemas/Waits" }
        window:
          type: array
          description: Recent commits, oldest first. Times are in milliseconds since the epoch. A lag of -1 means unknown.
          items:
            type: object
            required: [offset, committed, order, lag, seen]
            properties:
              offset: { type: integer }
              committed: { type: integer }
              order: { type: integer }
              lag: { type: integer }
              seen: { type: integer }
            additionalProperties: false
      additionalProperties: false
    LagAnswer:
      type: object
      required: [error, message, request]
      properties:
        incomplete: { type: boolean, description: "Some ranges cannot be read, or the caller may not describe a topic of the group, so groups or topics may be missing." }
        error: { type: boolean }
        message: { type: string }
        request:
          type: object
          required: [url, host]
          properties:
            url: { type: string }
            host: { type: string }
    LagStatus:
      type: object
      required: [cluster, group, status, complete, partitions, partition_count, maxlag, totallag]
      properties:
        cluster: { type: string }
        group: { type: string }
        status: { type: string, enum: [NOTFOUND, OK, WARN, ERR, UNKNOWN], description: "UNKNOWN replaces OK if the caller may not describe a topic of the group." }
        complete: { type: number }
        partitions: { type: array, items: { type: object } }
        partition_count: { type: integer }
        maxlag: { type: [object, "null"] }
        totallag: { type: integer }
    GroupMember:
      type: object
      required: [id, topics, registered, lastSeen, partitions]
      properties:
        id: { type: string }
        topics: { type: array, items: { type: string } }
        registered: { $ref: "#/components/schemas/Time" }
        lastSeen: { $ref: "#/components/schemas/Time" }
        partitions: { type: integer, minimum: 0, description: Number of assigned partitions. }
        protocol: { type: string, enum: [classic, consumer], description: The group protocol of a Kafka member. }
        instanceId: { type: string, description: The `group.instance.id` of a static Kafka member. }
        pattern: { type: string, description: The subscription pattern of a member of the consumer protocol. }
        away: { type: boolean, description: "A static member of the consumer protocol has stopped, and keeps its partitions until its session expires." }
      additionalProperties: false
    Waits:
      type: array
      maxItems: 16
      description: "With `keepKeyOrder`, the partitions that must be finished below `end` before this one continues. Only the first 16 are listed."
      items:
        type: object
        required: [partition, end]
        properties:
          partition: { type: integer, minimum: 0 }
          end: { $ref: "#/components/schemas/Offset" }
        additionalProperties: false
    GroupPartition:
      type: object
      required: [topic, partition, token, committed, start, end, lag, retries, owner, updated]
      properties:
        topic: { type: string }
        partition: { type: integer, minimum: 0 }
        token: { $ref: "#/components/schemas/Token" }
        committed:
          description: The next offset to consume, or null if the group has no committed offset.
          type: [integer, "null"]
          minimum: 0
        start: { $ref: "#/components/schemas/Offset" }
        end: { $ref: "#/components/schemas/Offset" }
        lag: { type: integer, format: int64, minimum: 0 }
        lagUnknown: { type: boolean, description: "A Kafka member holds the partition, which has records, and has never committed there. `lag` must be ignored." }
        retries: { type: integer, minimum: 0, description: Records awaiting redelivery. }
        stuckDeadLetters: { type: integer, minimum: 1, description: Dead letters that could not be written yet. They are included in retries. }
        deadLetterError: { type: string, description: Why the last attempt to write a stuck dead letter failed. }
        queue: { $ref: "#/components/schemas/QueuePartition", description: "Present for a work queue, whose lowest unsettled offset is `committed`." }
        waitsFor: { $ref: "#/components/schemas/Waits" }
        owner: { type: string, description: "The assigned member, or empty if unassigned." }
        updated:
          description: When the offset was committed.
          type: [string, "null"]
          format: date-time
      additionalProperties: false
    Nack:
      type: object
      properties:
        ack: { type: string, description: The poll ID. A nack requires `ack` or `records`. }
        records:
          description: Records to nack. Defaults to all records of the response.
          type: array
          items:
            type: object
            required: [topic, partition, offset]
            properties:
              topic: { type: string }
              partition: { type: integer, minimum: 0 }
              offset: { $ref: "#/components/schemas/Offset" }
              delay: { type: string, description: Overrides the request's value for this record. }
              reason: { type: string, description: Overrides the request's value for this record., maxLength: 1024 }
        delay: { type: string, description: "Delay before redelivery (`5s`, or milliseconds), up to 168h. Defaults to the group's retry settings." }
        reason: { type: string, description: Why processing failed. A dead letter carries the last reason., maxLength: 1024 }
        dead: { type: boolean, description: Uses up the remaining deliveries. Gets 400 if the group's `maxDeliveries` is 0. }
    QueueRecord:
      description: A leased record. The fields from `offset` on are those of Record.
      type: object
      required: [receipt, topic, partition, deliveries, offset, timestamp, key, headers, value]
      properties:
        receipt: { type: string, description: "Identifies the lease in ack, nack, extend and transactions. Safe in URLs." }
        id: { $ref: "#/components/schemas/JobID" }
        topic: { type: string }
        partition: { type: integer, minimum: 0 }
        deliveries: { type: integer, minimum: 1, description: Includes this one. }
        offset: { $ref: "#/components/schemas/Offset" }
        timestamp: { type: integer, format: int64 }
        key: { $ref: "#/components/schemas/Value" }
        headers: { type: array, items: { $ref: "#/components/schemas/HeaderPair" } }
        value: { $ref: "#/components/schemas/Value" }
        text: { type: boolean }
        schemaId: { type: integer }
        keySchemaId: { type: integer }
        decodeError: { type: string }
        keyDecodeError: { type: string }
      additionalProperties: false
    QueueAck:
      type: object
      properties:
        receipts: { type: array, items: { type: string } }
    QueueNack:
      type: object
      properties:
        receipts: { type: array, items: { type: string } }
        delay: { type: string, description: "The wait before the next delivery, up to `168h`. Defaults to the queue's backoff." }
        reason: { type: string, maxLength: 1024, description: Why processing failed. A dead letter carries the last reason. }
        dead: { type: boolean, description: Dead-letter the records at once. Not allowed with `delay`. }
        count: { type: boolean, description: "With false, the delivery does not count toward `maxDeliveries`, and `delay` defaults to 0." }
        location: { type: string, description: "The line of code that failed, truncated to 256 bytes." }
        trace: { type: string, description: "The innermost frames, truncated to 2 KiB." }
    QueueExtend:
      type: object
      properties:
        receipts: { type: array, items: { type: string } }
        lease: { type: string, description: As in the query. }
        started:
          type: boolean
          description: >-
            False means that the worker has not started the records. If their leases expire before an extension without
            it, the deliveries do not count.
    LostReceipts:
      type: object
      required: [lost]
      properties:
        lost: { type: array, items: { type: string }, description: "Receipts of records that were delivered again, or are dead." }
    QueueSettings:
      description: docs/reference/settings.md lists the defaults. `delays` and `filter` are fixed once the queue has a topic. Changing `ordering` gets 409 while the queue has an unfinished job, or if it needs `force`.
      type: object
      properties:
        from: { type: string, description: "Where the queue starts in the topics that this request adds, or else in its first ones: `earliest`, `latest`, a time, or a duration ago. The default is `earliest`. Adding a topic without it gets 400, also in a receive, if another queue reads that topic, if a deleted one has finished jobs of it, or if the stored value would skip records. Repeating the stored value counts as omitting it, unless that is `earliest`." }
        lease: { type: string, description: "The default duration of a lease, `1s` to `12h`." }
        maxDeliveries: { type: integer, minimum: 0, maximum: 1000, description: Deliveries after which a record is dead-lettered. 0 is unlimited. }
        maxLeased: { type: integer, minimum: 1, maximum: 50000, description: Open leases per partition. }
        maxPerKey:
          type: integer
          minimum: 0
          maximum: 256
          description: >-
            Leased jobs with the same key, per partition. 0 or absent is unlimited. It requires `ordering: none`.
        maxRate:
          type: string
          description: >-
            Deliveries of the whole queue per period, such as `10/s` or `100/1m`, with a period of `1ms` to `1d`.
            Empty, `none` or absent is unlimited.
        retryDelay: { type: string, description: The wait after the first nack. It doubles with each delivery. }
        retryDelayMax: { type: string, description: The longest such wait. }
        deadLetterTopic: { type: string, description: "Created on first use. If it is empty, dead records are dropped and counted." }
        ordering:
          type: string
          enum: [none, key, latest]
          description: >-
            With `key`, a record waits until the earlier ones of its key are settled. With `latest`, a key also runs one
            job at a time, but a later job replaces the earlier ones that are not running.
        delays: { type: boolean, description: Honor the record headers `skein-delay` and `skein-deliver-at`. }
        filter: { type: array, maxItems: 16, items: { type: string }, description: "Required headers, each `NAME` or `NAME=VALUE`. Other records are skipped." }
        push: { type: string, description: The name of a webhook in webhooks-file that receives the records. }
        paused: { type: boolean, description: Deliver nothing. }
    QueueChange:
      allOf:
        - $ref: "#/components/schemas/QueueSettings"
        - type: object
          properties:
            topics: { type: array, maxItems: 1000, items: { type: string }, description: Replaces the queue's topics. A removed topic's progress is dropped. }
            addTopics: { type: array, maxItems: 1000, items: { type: string }, description: "Adds topics and keeps the others, also those that a concurrent request adds." }
            force: { type: boolean, description: "Lets a PATCH replace an `ordering` that a request has named. Leave it out of requests that are repeated without a person." }
            dryRun: { type: boolean, description: "Change nothing, and respond with 200 and the queue as it would be, or with the error." }
    Queue:
      allOf:
        - $ref: "#/components/schemas/QueueSettings"
        - type: object
          required: [name, id, topics]
          properties:
            name: { type: string }
            id: { $ref: "#/components/schemas/UUID" }
            topics: { type: array, items: { type: string } }
            creator: { type: string, description: The principal that its memory is charged to. }
            kafka: { type: boolean, description: "A Kafka client created it, with Kafka's defaults." }
            kafkaConfigs: { type: object, additionalProperties: { type: string } }
            sqs:
              type: object
              description: What SQS clients have set besides the settings. Lists omit it.
              properties:
                attributes: { type: object, additionalProperties: { type: string } }
                tags: { type: object, additionalProperties: { type: string } }
                created: { $ref: "#/components/schemas/Time" }
                modified: { $ref: "#/components/schemas/Time" }
                ownedTopic: { $ref: "#/components/schemas/UUID", description: The topic that SQS's DeleteQueue deletes with the queue. }
    QueueCounts:
      type: object
      required: [backlog, leased, delayed, retrying, oldestSeconds, acked, dead, lost]
      properties:
        backlog: { type: integer, format: int64, description: Records that are due or leased. }
        runnable: { type: integer, format: int64, description: "The part of the backlog that workers hold, or could hold now. It omits records that wait for their key, the end of a pause or a limit." }
        estimated: { type: boolean, description: "Some records have not been read yet, and count as due." }
        retentionUsed: { type: number, description: The share of `retentionMs` or `retentionBytes` that the oldest unsettled record has used. A limit that waits for the queue does not count. }
        leased: { type: integer, format: int64 }
        delayed: { type: integer, format: int64, description: "Jobs in the state `waiting`, for their delay or a retry." }
        retrying: { type: integer, format: int64, description: "Unsettled records whose last delivery failed, or that the broker failed to read." }
        oldestSeconds: { type: number, description: How long the oldest record of the backlog has been due. }
        acked: { type: integer, format: int64, description: "The total since the queue was created, like `dead` and `lost`." }
        dead: { type: integer, format: int64 }
        lost: { type: integer, format: int64, description: Records that were deleted from the topic before they were settled. }
        canceled: { type: integer, format: int64, description: Jobs that were canceled or purged. }
        replaced: { type: integer, format: int64, description: "Jobs that were skipped for a later one of their key, with `ordering: latest`." }
        resolved: { type: integer, format: int64, description: "The part of `dead` whose letters were retried or discarded through this queue's routes. A failure can leave it too low." }
        lostAt: { $ref: "#/components/schemas/Time", description: When `lost` last grew. }
        stuckDeadLetters: { type: integer, description: Dead letters that could not be written yet. }
        deadLetterError: { type: string }
        pushError: { type: string, description: The last failure of the queue's webhook. A change of leader clears it. }
        pushErrorAt: { $ref: "#/components/schemas/Time" }
    QueuePartition:
      allOf:
        - $ref: "#/components/schemas/QueueCounts"
        - type: object
          required: [topic, partition, start, end]
          properties:
            topic: { type: string }
            partition: { type: integer, minimum: 0 }
            logStart: { $ref: "#/components/schemas/Offset" }
            start: { type: integer, format: int64, description: "The lowest unsettled offset, or `end`." }
            end: { $ref: "#/components/schemas/Offset" }
            limit: { type: string, description: "The limit that stops deliveries: `maxLeased`, `maxPerKey`, `maxRate`, `entries` or `queue-memory`." }
            retaining: { type: boolean, description: Retention is waiting for the record at `start`. }
            compacted: { type: boolean, description: "The topic is compacted, which deletes a job when a later one has its key. Set its `cleanupPolicy` to `delete`." }
            backlogFull: { type: boolean, description: "Producers get 507, because the records from `start` on exceed `retentionBytes`, or the queue's jobs or dead letters take too much of a disk." }
            lastReceive: { $ref: "#/components/schemas/Time" }
            oldestLease:
              type: object
              description: The job that has been running longest, if any is running.
              required: [offset, seconds]
              properties:
                offset: { $ref: "#/components/schemas/Offset" }
                worker: { type: string }
                seconds: { type: number, description: Since its delivery. }
                blocksKey: { type: boolean, description: Later jobs of its key wait for it. }
            longestRunSeconds: { type: integer, format: int64, description: "The longest that a job has run before its ack, rounded up. It is halved for each week in which jobs were shorter, and absent while it is unknown." }
            waitsFor: { $ref: "#/components/schemas/Waits" }
            keyStart: { type: integer, format: int64, description: "With key order, after partitions were added: the first unfinished job that other partitions may wait for. The default is `start`." }
            next: { type: integer, format: int64, description: "Likewise, the first offset that the queue has not examined. `waitsFor` applies from there. The default is `start`." }
    QueueStatus:
      allOf:
        - $ref: "#/components/schemas/Queue"
        - $ref: "#/components/schemas/QueueCounts"
        - type: object
          properties:
            partitions: { type: array, items: { $ref: "#/components/schemas/QueuePartition" } }
            incomplete: { type: boolean, description: "The counts omit the topics that the caller may not describe or, in a list, partitions without a leader." }
    QueueList:
      type: object
      required: [queues]
      properties:
        queues: { type: array, items: { $ref: "#/components/schemas/QueueStatus" } }
    QueueState:
      description: "`waiting` is for a delay or a retry, `held` by a transaction, and `dead` until the dead letter is written."
      type: string
      enum: [ready, leased, waiting, held, dead]
    QueueEntry:
      type: object
      required: [topic, partition, offset, state, deliveries, since]
      properties:
        topic: { type: string }
        partition: { type: integer, minimum: 0 }
        offset: { $ref: "#/components/schemas/Offset" }
        state: { $ref: "#/components/schemas/QueueState" }
        deliveries: { type: integer, minimum: 0 }
        since: { type: string, format: date-time, description: "When it was stored, or the end of its delay or of the one that a retry by hand has set." }
        due: { type: string, format: date-time, description: When its lease or its wait ends. }
        reason: { type: string, description: Of its last failure. }
        successors: { type: integer, description: Later records of its key that wait for it. }
        worker: { type: string, description: The name of the worker that is running it. }
        startedAt: { type: string, format: date-time, description: When that delivery started. }
    JobID:
      description: The id of the record as a job of any queue, which is `TOPIC:PARTITION:OFFSET:TIMESTAMP`.
      type: string
    Job:
      description: A finished job has its details while its leader remembers them, or while it has an open dead letter.
      type: object
      required: [id, topic, partition, offset, state, deliveries, since]
      properties:
        id: { $ref: "#/components/schemas/JobID" }
        topic: { type: string }
        partition: { type: integer, minimum: 0 }
        offset: { $ref: "#/components/schemas/Offset" }
        state:
          description: >-
            `waiting` is for a delay or a retry, `blocked` behind an earlier job of its key, and `held` by a
            transaction. `settled` means finished or skipped, with an outcome that the queue does not know.
          type: string
          enum: [ready, leased, waiting, blocked, held, acked, canceled, replaced, dead, settled]
        deliveries: { type: integer, minimum: 0 }
        since: { type: string, format: date-time, description: "When it was stored, or the end of its delay or of the one that a retry by hand has set. A job that replaces a due one keeps that one's time." }
        due: { type: string, format: date-time, description: When its lease or its wait ends. }
        reason: { type: string, description: Of its last failure. }
        successors: { type: integer, description: Later jobs of its key that wait for it. }
        worker: { type: string, description: "The name of the worker that is running it, or has finished it." }
        record: { $ref: "#/components/schemas/Record" }
        startedAt: { type: string, format: date-time, description: When its running or recent delivery started. }
        endedAt: { type: string, format: date-time, description: When that delivery ended. A canceled job has it only if it was leased. }
        failure: { $ref: "#/components/schemas/JobFailure" }
        incomplete: { type: boolean, description: "It is dead, but its letter could not be read, so its deliveries and reason are unknown." }
    JobFailure:
      description: Where a job last failed, as far as its worker has reported that.
      type: object
      properties:
        worker: { type: string }
        location: { type: string }
        trace: { type: string }
    QueueActivity:
      type: object
      required: [minutes, completeSince]
      properties:
        minutes: { type: array, items: { $ref: "#/components/schemas/ActivityMinute" }, description: Oldest first. The last one is in progress. }
        completeSince: { type: string, format: date-time, description: "Earlier counts may be too low, as when a broker has started or is down." }
    ActivityMinute:
      description: The deliveries that started or ended in one minute. A wait lasts from when a job was due to its start.
      type: object
      required: [at, started, acked, failed, dead, meanWaitSeconds, maxWaitSeconds, meanRunSeconds, maxRunSeconds]
      properties:
        at: { type: string, format: date-time }
        started: { type: integer, format: int64 }
        acked: { type: integer, format: int64 }
        failed: { type: integer, format: int64, description: Includes the last failures of dead jobs. }
        dead: { type: integer, format: int64 }
        meanWaitSeconds: { type: number }
        maxWaitSeconds: { type: number }
        meanRunSeconds: { type: number }
        maxRunSeconds: { type: number }
    JobPage:
      type: object
      required: [jobs]
      properties:
        jobs: { type: array, items: { $ref: "#/components/schemas/Job" } }
        next: { type: string, description: Pass it as `after` to continue. The last page has none. }
        incomplete: { type: boolean, description: The recent jobs of a broker that did not respond are missing. }
    Purge:
      type: object
      required: [purged, scheduled, retrying, running]
      properties:
        purged: { type: integer, format: int64, description: "Jobs that were canceled, or in a dry run would be." }
        scheduled: { type: integer, format: int64, description: Waiting jobs that were kept because their delay has not ended. }
        retrying: { type: integer, format: int64, description: "Jobs that were kept because they were delivered before, or retried." }
        running: { type: integer, format: int64, description: Leased jobs that were kept. }
        snapshot: { type: string, description: "After a dry run, identifies the counted jobs." }
    TopicRetention:
      type: object
      required: [topic, retainUnsettled, heldBytes, largestPartitionBytes, deadBytes, queues, unreportedPartitions]
      properties:
        topic: { type: string }
        retainUnsettled: { type: boolean, description: "Whether retention waits for jobs, by the topic's setting or by default." }
        limitBytes: { type: integer, format: int64, description: "`retentionBytes`, if it is set. A partition that holds more rejects producers." }
        heldBytes: { type: integer, format: int64, description: The size of all partitions from their oldest unfinished jobs on. A topic without queues holds everything. }
        largestPartitionBytes: { type: integer, format: int64, description: The largest part of `heldBytes` in one partition. }
        deadBytes: { type: integer, format: int64, description: Further bytes that are kept for jobs which have died within the retention. }
        unreportedPartitions: { type: integer, description: Partitions that are left out because their leaders did not respond. }
        queues:
          type: array
          description: The queues that hold any bytes, largest first.
          items:
            type: object
            required: [heldBytes, largestPartitionBytes, job]
            properties:
              queue: { type: string, description: Absent unless the caller may configure the topic or describe the queue. }
              heldBytes: { type: integer, format: int64 }
              largestPartitionBytes: { type: integer, format: int64 }
              job: { type: string, description: The id of the oldest unfinished job in the partition of which the queue holds most. }
              state: { type: string, description: "The state of that job, if its record could be read." }
              due: { $ref: "#/components/schemas/Time", description: When its wait or its lease ends. }

    WorkerList:
      type: object
      required: [workers]
      properties:
        workers:
          type: array
          items:
            type: object
            required: [name, leased]
            properties:
              name: { type: string, description: "From `Skein-Worker`, the id of a Kafka member, or `webhook NAME`." }
              leased: { type: integer, format: int64, description: The jobs that it is running. }
              lastReceive: { $ref: "#/components/schemas/Time", description: "When it last asked for jobs, if that was recently." }
    QueueEntryList:
      type: object
      required: [records]
      properties:
        records: { type: array, items: { $ref: "#/components/schemas/QueueEntry" } }
    DeadLetter:
      description: A job that its queue or group gave up on. The fields from `topic` to `text` are those of the job's record.
      type: object
      required: [id, error, errorGroup, diedAt, deliveries, verified, letter, topic, partition, offset, timestamp, key, headers, value]
      properties:
        id: { type: string, description: The job's id. }
        error: { type: string, description: The reason of its last failure. }
        errorGroup: { type: string, description: "The error without its traceback, and with `*` for ids and numbers." }
        diedAt: { type: string, format: date-time }
        deliveries: { type: integer, minimum: 0 }
        verified: { type: boolean, description: A broker wrote the letter. A queue's routes retry none that a client or a link wrote. }
        closed: { type: string, enum: [retried, discarded], description: Absent for an open letter. }
        letter: { $ref: "#/components/schemas/DeadLetterLocation" }
        topic: { type: string }
        partition: { type: integer, minimum: 0 }
        offset: { $ref: "#/components/schemas/Offset" }
        timestamp: { type: integer, format: int64 }
        key: { $ref: "#/components/schemas/Value" }
        headers: { type: array, items: { $ref: "#/components/schemas/HeaderPair" } }
        value: { $ref: "#/components/schemas/Value" }
        text: { type: boolean }
        omittedBytes: { type: integer, description: "The size of a key, headers and value that are left out, because the letter has no copy or exceeds 2 MiB." }
        failure: { $ref: "#/components/schemas/JobFailure" }
      additionalProperties: false
    DeadLetterLocation:
      description: Where a letter is in the dead-letter topic.
      type: object
      required: [partition, offset]
      properties:
        partition: { type: integer, minimum: 0 }
        offset: { $ref: "#/components/schemas/Offset" }
    DeadLetterList:
      type: object
      required: [deadLetterTopic, letters]
      properties:
        deadLetterTopic: { type: string, description: Empty if the queue drops its dead jobs. }
        letters: { type: array, items: { $ref: "#/components/schemas/DeadLetter" } }
        next: { type: string, description: "If present, more may follow. Send it as `after`." }
      additionalProperties: false
    DeadLetterCounts:
      type: object
      required: [deadLetterTopic, total, errors]
      properties:
        deadLetterTopic: { type: string, description: Empty if the queue drops its dead jobs. }
        total: { type: integer, format: int64, description: The open letters. }
        retried: { type: integer, format: int64, description: "With `closed`, the letters that were retried. Absent if 0." }
        discarded: { type: integer, format: int64, description: "With `closed`, the letters that were discarded. Absent if 0." }
        errors:
          description: The 1,000 largest groups, in descending order. If there are more, their counts are lower bounds.
          type: array
          items:
            type: object
            required: [error, count, firstAt, lastAt]
            properties:
              error: { type: string, description: The `errorGroup` of its letters. }
              count: { type: integer, format: int64 }
              firstAt: { type: string, format: date-time }
              lastAt: { type: string, format: date-time }
              location: { type: string, description: "With `byLocation`, the location of its letters, or `(unknown)`." }
        next: { type: string, description: "If present, the counts are incomplete. Send it as `after`." }
      additionalProperties: false
    DeadLetterRetry:
      type: object
      properties:
        ids: { type: array, minItems: 1, maxItems: 1000, items: { type: string }, description: Job ids. }
        letters: { type: array, minItems: 1, maxItems: 1000, items: { type: string }, description: "Only for a group: as `letter` in the query." }
        error: { type: string, description: "An error group, or any error in it." }
        location: { type: string, description: As in the query. }
        all: { type: boolean, description: Select every open letter. Excludes any other selection. }
        dryRun: { type: boolean, description: Only count. }
        after: { type: string, description: As in the query. }
        deadLetterTopic: { type: string, description: As in the query. }
        onlyThisQueue: { type: boolean, description: "The other queues of the topic pass over the copies, even with `produce`." }
        produce:
          type: boolean
          description: >-
            Make the copy of a job whose record is gone a job for every queue of its topic. Needs `write` on the topic.
      additionalProperties: false
    DeadLetterDiscard:
      type: object
      properties:
        ids: { type: array, minItems: 1, maxItems: 1000, items: { type: string }, description: Job ids. }
        letters: { type: array, minItems: 1, maxItems: 1000, items: { type: string }, description: "Only for a group: as `letter` in the query." }
        error: { type: string, description: "An error group, or any error in it." }
        location: { type: string, description: As in the query. }
        all: { type: boolean, description: Select every open letter. Excludes any other selection. }
        dryRun: { type: boolean, description: Only count. }
        after: { type: string, description: As in the query. }
        deadLetterTopic: { type: string, description: As in the query. }
      additionalProperties: false
    DeadLetterResult:
      type: object
      required: [deadLetterTopic, dryRun, matched, retried, produced, finished, discarded, skipped, skippedLetters]
      properties:
        deadLetterTopic: { type: string, description: Empty if the queue drops its dead jobs. }
        dryRun: { type: boolean }
        matched: { type: integer, format: int64, description: "The sum of the other counts, except `replaced`." }
        retried: { type: integer, format: int64 }
        produced: { type: integer, format: int64, description: Jobs that were appended again as copies. }
        finished: { type: integer, format: int64, description: "Jobs that were acknowledged, canceled or replaced since they died, and do not run again." }
        replaced: { type: integer, format: int64, description: The part of `finished` whose keys have later jobs. }
        discarded: { type: integer, format: int64 }
        skipped: { type: integer, format: int64, description: "Letters that cannot be retried, and stay open." }
        skippedLetters:
          type: array
          items:
            type: object
            required: [id, letter, reason]
            properties:
              id: { type: string }
              letter: { $ref: "#/components/schemas/DeadLetterLocation" }
              reason:
                description: >-
                  `gone`: the job's record was deleted, and `produce` would copy it. `no-copy`: likewise, but the letter has no
                  copy or the topic does not accept it. `unsubscribed`: the queue no longer reads the topic. `unverified`: no
                  broker wrote the letter. `maybe-stale`: the queue has `ordering: latest`, and cannot tell whether the key has a
                  later job, because the record was deleted or partitions were added; or the record is gone from a compacted
                  topic. `forbidden`: the caller may not read the record's topic.
                type: string
                enum: [gone, no-copy, unsubscribed, unverified, maybe-stale, forbidden]
        closedLetters:
          description: Only for a group, the letters that were not skipped. Absent if there are none.
          type: array
          items:
            type: object
            required: [id, letter, outcome]
            properties:
              id: { type: string }
              letter: { $ref: "#/components/schemas/DeadLetterLocation" }
              outcome: { type: string, enum: [retried, produced, finished, discarded] }
        start: { type: string, description: "In the first response of a dry run. As `after`, it limits the action to the letters that existed then." }
        next: { type: string, description: "If present, the action is incomplete. Send it as `after`." }
      additionalProperties: false
    ScheduleDefinition:
      description: >-
        Needs either `every` or `cron`. `key`, `value`, `text` and `headers` are those of a RecordInput, and may have 64 KiB
        together. The other fields of a Schedule are ignored, and unknown ones are an error.
      type: object
      required: [topic, value]
      properties:
        topic: { type: string }
        key: { description: "Bytes; with keySchema, any JSON." }
        value: { $ref: "#/components/schemas/Value" }
        text: { type: boolean, description: Store a string value without its quotes. }
        headers: { description: 'Bytes by name: {"name": V} or [["name", V]]. Each record also gets `skein-scheduled-at`, its tick in RFC 3339 and UTC.' }
        every: { type: string, description: "An interval of at least 1s, with its unit, such as `30s`, `5m` or `1d`. The first tick is one interval from now." }
        cron: { type: string, description: "Five fields, such as `0 3 * * MON-FRI`, or a shorthand such as `@daily`." }
        timeZone: { type: string, description: "The IANA zone of `cron`, such as `Europe/Berlin`. Defaults to UTC." }
        paused: { type: boolean, description: "If omitted, a new schedule runs, and an existing one stays as it is." }
        skipIfUnfinished: { type: boolean, description: Leave out a tick until every queue on the topic has finished the previous job. }
    Schedule:
      type: object
      required: [name, topic, paused]
      properties:
        name: { type: string }
        topic: { type: string }
        key: { $ref: "#/components/schemas/Bytes" }
        value: { $ref: "#/components/schemas/Value" }
        text: { type: boolean, description: "The value is plain text, not JSON." }
        headers:
          type: array
          items: { $ref: "#/components/schemas/HeaderPair" }
        redacted: { type: boolean, description: "`key`, `value` and `headers` are absent, because the caller is not the creator and may not read the topic." }
        every: { type: string }
        cron: { type: string }
        timeZone: { type: string }
        paused: { type: boolean }
        creator: { type: string, description: The principal that set the definition. Each tick needs its permission to write. }
        nextRun: { type: string, format: date-time, description: "The next tick. Absent while the schedule is paused, and may be in the past while it fails." }
        lastRun: { type: string, format: date-time, description: The tick of the last record. }
        lastJobId: { type: string, description: "That record, as `TOPIC:PARTITION:OFFSET:TIMESTAMP`." }
        error: { type: string, description: Why the due tick is not written. It is retried. }
        failingSince: { type: string, format: date-time }
        standbyOf: { type: string, description: The link that copies the schedule. Ticks fire only at its source until the topic is promoted or failed over. }
        skipIfUnfinished: { type: boolean }
        lastSkipped: { type: string, format: date-time, description: The latest tick that `skipIfUnfinished` has left out. }
        timeZoneData: { type: string, description: "With `outcomes`, the version of the time zone data that `cron` uses, such as `2026f`." }
        outcomes: { $ref: "#/components/schemas/ScheduleOutcomes" }
      additionalProperties: false
    ScheduleOutcomes:
      description: What became of the recent jobs. It names only the queues that the caller may describe.
      type: object
      required: [queues, runs]
      properties:
        queues: { type: array, items: { type: string }, description: The queues that read the topic. }
        unread: { type: boolean, description: No queue reads the topic. }
        incomplete: { type: boolean, description: "Some queues or states could not be looked up in time, or the caller may not describe a queue." }
        runs:
          description: Up to five, the latest first.
          type: array
          items:
            type: object
            required: [time, jobId, states]
            properties:
              time: { type: string, format: date-time }
              jobId: { type: string }
              manual: { type: boolean }
              states:
                description: The job's state by queue, or `retrying`, `unknown`, or `gone` if its record was deleted.
                type: object
                additionalProperties: { type: string }
            additionalProperties: false
      additionalProperties: false
    ScheduleList:
      type: object
      required: [schedules]
      properties:
        schedules:
          type: array
          items: { $ref: "#/components/schemas/Schedule" }
        next: { type: string, description: Pass it as `after` for the next page. Absent on the last page. }
      additionalProperties: false
    GroupSettings:
      type: object
      required: [maxDeliveries, retryDelay, retryDelayMax, deadLetterTopic, countTimeouts]
      properties:
        maxDeliveries: { type: integer, minimum: 0, maximum: 1000, description: Failed deliveries after which a record is dead-lettered. 0 is unlimited. }
        retryDelay: { type: string, description: Delay before the second delivery. It doubles for each further delivery. }
        retryDelayMax: { type: string, description: Maximum retry delay. }
        deadLetterTopic: { type: string, description: Created on first use. A dead letter that would return to a topic it came from goes to `dlq-cycles` instead. }
        countTimeouts: { type: boolean, description: Whether a delivery that ends in a session timeout or consumer crash counts toward maxDeliveries. }
      additionalProperties: false
    GroupSettingsPatch:
      type: object
      properties:
        maxDeliveries: { type: [integer, "null"], minimum: 0, maximum: 1000 }
        retryDelay: { type: [string, "null"] }
        retryDelayMax: { type: [string, "null"] }
        deadLetterTopic: { type: [string, "null"] }
        countTimeouts: { type: [boolean, "null"] }
      additionalProperties: false
    BlockedReport:
      type: object
      properties:
        blocked:
          description: The first 32 are kept, if they are of the consumer's topics. An empty list ends a report.
          type: array
          items:
            type: object
            required: [topic, partition, offset]
            properties:
              topic: { type: string }
              partition: { type: integer, minimum: 0 }
              offset: { type: integer, format: int64, minimum: 0 }
              records: { type: integer, default: 1, description: The size of the batch that starts at `offset`. }
              attempts: { type: integer, default: 1, description: Including a running one. }
              elapsedMs: { type: integer, format: int64, description: Since the first attempt began. }
              error: { type: string, description: "The last failure, if there was one. It is cut to 1,024 bytes." }
              location: { type: string, description: The line of code. It is cut to 256 bytes. }
    BlockedList:
      type: object
      required: [blocked]
      properties:
        blocked:
          type: array
          items: { $ref: "#/components/schemas/BlockedRecord" }
        incomplete:
          type: boolean
          description: "Reports may be missing, because a broker is unreachable or short of space, or the caller may not read their topic."
    BlockedRecord:
      type: object
      required: [topic, partition, offset, records, attempts, since, member, host]
      properties:
        topic: { type: string }
        partition: { type: integer }
        offset: { type: integer, format: int64 }
        records: { type: integer, description: The size of the batch that starts at `offset`. }
        attempts: { type: integer, description: Including a running one. }
        since: { type: string, format: date-time, description: When the first attempt began. }
        error: { type: string, description: The last failure. Absent if the first call is still running. }
        location: { type: string, description: The line of code. }
        member: { type: string }
        host: { type: string }
    SkipRecord:
      type: object
      required: [topic, partition, offset]
      additionalProperties: false
      properties:
        topic: { type: string }
        partition: { type: integer, minimum: 0 }
        offset: { type: integer, format: int64, minimum: 0 }
        deadLetter: { type: boolean, default: false, description: Also copy the record to the group's dead-letter topic. }
    Redeliver:
      type: object
      required: [topic, partition, offset]
      properties:
        topic: { type: string }
        partition: { type: integer, minimum: 0 }
        offset: { $ref: "#/components/schemas/Offset" }
      additionalProperties: false
    Seek:
      type: object
      required: [topic, to]
      properties:
        topic: { type: string }
        partition: { type: integer, minimum: 0, description: Defaults to all partitions. }
        to: { type: string, enum: [earliest, latest, offset, shift, time] }
        offset: { $ref: "#/components/schemas/Offset", description: The target when `to` is `offset`. }
        time: { type: string, description: "The target when `to` is `time`: RFC 3339, a date (UTC) or milliseconds since the epoch." }
        clock: { $ref: "#/components/schemas/Clock" }
        force: { type: boolean, description: Seek even if the group has live members. }
        shift: { type: integer, description: 'With "to":"shift", the number of records to move each committed offset by. Negative values rewind. Not idempotent.' }
        dryRun: { type: boolean, description: Report the changes without making them. Allowed while members are live. }
        previewed:
          type: object
          additionalProperties: { $ref: "#/components/schemas/Offset" }
          description: >-
            The `to` of each partition in a dry run, by partition number. The seek moves no partition forward beyond
            that offset, so it skips no record that has arrived since. A partition without an entry does not move
            forward. An empty object sets no limit.
      additionalProperties: false
    Clock:
      type: string
      enum: [append, record]
      default: append
      description: >-
        What `time` is compared with: the time at which the leader appended a record, or the record's
        timestamp, as on the Kafka port.
    PositionChange:
      type: object
      required: [topic, partition, from, to]
      properties:
        topic: { type: string }
        partition: { type: integer, minimum: 0 }
        from: { type: [integer, "null"], minimum: 0 }
        to: { $ref: "#/components/schemas/Offset" }
        requested: { type: integer, description: "The target, if it was outside the log and had to be clamped, or if a group is behind a past time. The response then has a Skein-Warning header." }
        maxSkipped: { type: integer, description: "For a queue, an upper bound of the unfinished jobs that the seek drops." }
        maxSkippedDelayed: { type: integer, description: An upper bound of the waiting ones among them. }
        maxRepeated: { type: integer, description: "For a queue, an upper bound of the finished jobs that run again." }
      additionalProperties: false

    Brokers:
      description: The discovery response. See docs/internals/wire.md.
      type: object
      required: [length, names, producerPort, producerBinaryPort, consumerPort, clientPort, ordinals, self]
      properties:
        length: { type: integer, minimum: 1 }
        names: { type: array, minItems: 1, items: { type: string }, description: Broker hosts in ring order. }
        baseName: { type: string }
        serviceName: { type: string }
        producerPort: { type: integer, minimum: 1 }
        producerBinaryPort: { type: integer, minimum: 1 }
        consumerPort: { type: integer, minimum: 1 }
        clientPort: { type: integer, minimum: 1 }
        ordinals: { type: array, minItems: 1, items: { type: integer, minimum: 0 }, description: The ordinal of each entry in `names`. }
        self: { type: integer, minimum: 0, description: Ordinal of the responding broker. }
      additionalProperties: false
    Readiness:
      type: object
      required: [ready, reasons]
      properties:
        ready: { type: boolean }
        reasons: { type: array, items: { type: string } }
      additionalProperties: false
    Cluster:
      type: object
      required: [clusterId, size, epoch, brokers, ranges, generations, storage]
      properties:
        clusterId: { $ref: "#/components/schemas/UUID" }
        size: { type: integer, minimum: 1 }
        epoch: { type: integer, minimum: 0 }
        staleList: { type: string, description: "With `checkList`, why `size` and `brokers` may be out of date." }
        waits:
          description: >-
            Human-readable list of the brokers that bootstrap is waiting for. Absent once the cluster has
            formed; until then `clusterId` is zero.
          type: string
        brokers:
          type: array
          items: { $ref: "#/components/schemas/Broker" }
        ranges:
          description: Token ranges ordered by start, each as reported by the best-informed broker.
          type: array
          items: { $ref: "#/components/schemas/Range" }
        generations:
          description: The latest 100 generations known to this broker, oldest first.
          type: array
          items: { $ref: "#/components/schemas/Generation" }
        storage: { $ref: "#/components/schemas/Storage" }
        featureLevels: { $ref: "#/components/schemas/FeatureLevels" }
      additionalProperties: false
    Principal:
      type: string
      description: >-
        `User:NAME` or just `NAME` for an existing user, `Cert:NAME`, `OIDC:SUBJECT`, `User:ANONYMOUS`, or `*` for every
        authenticated principal. It can also be a certificate's subject, as in `User:CN=app,O=example`.
        An ACL that allows can name a group of the OIDC issuer, as `Group:NAME`.
    Identity:
      type: object
      additionalProperties: false
      required: [principal]
      properties:
        principal: { $ref: "#/components/schemas/Principal" }
        groups:
          type: array
          items: { type: string }
          description: The groups of a JWT, without `Group:`. Absent for other credentials.
    User:
      type: object
      additionalProperties: false
      required: [name, updated]
      properties:
        name: { type: string }
        updated: { type: string, format: date-time }
    UserList:
      type: object
      additionalProperties: false
      required: [users]
      properties:
        users: { type: array, items: { $ref: "#/components/schemas/User" } }
    Password:
      type: object
      additionalProperties: false
      required: [password]
      properties:
        password: { type: string, format: password, description: 1 to 1024 bytes without control characters. }
    APITokenRequest:
      type: object
      additionalProperties: false
      properties:
        user: { type: string, description: Defaults to the caller. }
        description: { type: string, description: At most 512 bytes; 64 without `alter` on the cluster. }
        ttl: { type: string, description: "Lifetime: 30d by default and at most 3650d; for a feed token or without `alter` on the cluster, 15m and 1h." }
        sqs: { type: boolean, description: Create an SQS key instead of a bearer token. }
        topic: { type: string, minLength: 1, description: "Create a feed token for this topic. Requires `key`, and allows only `ttl` besides." }
        key: { type: string, minLength: 1, description: "The feed's key: at most 512 bytes, without control characters or U+FFFD." }
    APITokenImport:
      description: Has either `secret`, or `accessKeyId` and `secretAccessKey`.
      type: object
      additionalProperties: false
      required: [user, expires]
      properties:
        user: { type: string }
        expires: { type: string, format: date-time, description: "In the future, and within 3650 days." }
        description: { type: string, description: "At most 512 bytes. If it is omitted, an existing token keeps its own." }
        secret: { type: string, description: A bearer token. }
        accessKeyId: { type: string, description: The first part of an SQS key. }
        secretAccessKey: { type: string, description: The second part of an SQS key. }
        dryRun: { type: boolean, description: Only check the request. }
    APIToken:
      description: A feed token has only `topic`, `key`, `expires` and `secret`. Any other token has `id` and `user`.
      type: object
      additionalProperties: false
      required: [expires]
      properties:
        id: { type: string }
        user: { type: string }
        topic: { type: string }
        key: { type: string }
        description: { type: string }
        expires: { type: string, format: date-time }
        created: { type: string, format: date-time, description: "Absent for a console session, a user's own token, and one that was stored without this time." }
        lastUsed: { type: string, format: date-time, description: "Up to an hour behind. Absent if no use was recorded, as for console sessions and users' own tokens." }
        secret: { type: string, description: The bearer token. Returned only on creation. }
        sqs: { type: boolean, description: "True for an SQS key, which has no `secret`." }
        accessKeyId: { type: string, description: The first part of an SQS key. Returned only on creation. }
        secretAccessKey: { type: string, description: The second part of an SQS key. Returned only on creation. }
    APITokenList:
      type: object
      additionalProperties: false
      required: [tokens]
      properties:
        tokens: { type: array, items: { $ref: "#/components/schemas/APIToken" } }
    ACL:
      type: object
      additionalProperties: false
      required: [principal, resource, operation]
      properties:
        principal: { $ref: "#/components/schemas/Principal" }
        resource:
          type: string
          enum: [topic, group, cluster, transactional-id, subject, schedule, delegation-token, user]
          description: Only Kafka clients can add ACLs for the last two, which have no effect.
        name: { type: string, description: "A topic, group or transactional id, or `*` for all. Omit it for the cluster. A new ACL's name must have no other `*`, and no spaces around it." }
        prefix: { type: boolean, description: Match all names that start with `name`. }
        operation:
          type: string
          enum: [all, read, write, create, delete, alter, describe, alter-configs, describe-configs, idempotent-write, cluster-action, create-tokens, describe-tokens]
          description: >-
            Groups have no `write`, `create` or config operations. The cluster has no `read`, `write` or `delete`.
            Only Kafka clients can add those combinations, or the last four operations.
        deny: { type: boolean, description: A matching deny overrides every allow. }
        host: { type: string, description: Applies only to clients with this IP address or in this CIDR network. }
        excludeConfigs:
          type: boolean
          description: As in Kafka, `describe` and `alter` do not include the config operations. Ignored when removing.
    ACLList:
      type: object
      additionalProperties: false
      required: [acls]
      properties:
        acls: { type: array, items: { $ref: "#/components/schemas/ACL" } }
    Quota:
      type: object
      additionalProperties: false
      required: [principal]
      properties:
        principal: { $ref: "#/components/schemas/Principal" }
        produceBytesPerSecond: { type: integer, format: int64, minimum: 0, description: Per broker. 0 is unlimited. }
        fetchBytesPerSecond: { type: integer, format: int64, minimum: 0, description: Per broker. 0 is unlimited. }
        connections: { type: integer, format: int64, minimum: 0, description: Per broker. 0 is unlimited. }
        inherit: { type: boolean, description: "Limits that are 0 come from the quota of `*`." }
    QuotaList:
      type: object
      additionalProperties: false
      required: [quotas]
      properties:
        quotas: { type: array, items: { $ref: "#/components/schemas/Quota" } }
    FeatureLevels:
      type: object
      required: [active, required, supported]
      properties:
        active: { type: integer, description: Features up to this level may be used. }
        required: { type: integer, description: Releases below this level are locked out. }
        supported: { type: integer, description: The highest level of the running release. }
      additionalProperties: false
    Broker:
      description: A broker's status. Fields that are unknown for a peer are omitted.
      type: object
      required: [ordinal, host, ready, reasons]
      properties:
        ordinal: { type: integer, minimum: 0 }
        host: { type: string }
        ready: { type: boolean }
        reasons: { type: array, items: { type: string } }
        zone: { type: string, description: "The broker's last known zone. Omitted if it has none." }
        formerDisks: { type: array, items: { $ref: "#/components/schemas/UUID" }, description: The ids that the disk had before power losses. }
        stopRequested: { type: boolean, description: The broker has received a stop signal. It stays ready while it postpones its shutdown. }
        usage: { $ref: "#/components/schemas/BrokerUsage" }
        repair: { $ref: "#/components/schemas/RepairStatus" }
        impaired: { $ref: "#/components/schemas/Impairment" }
        stalling: { $ref: "#/components/schemas/Impairment" }
        leaving: { type: boolean, description: The broker is decommissioning and handing over its data. `reasons` lists the remaining work. }
        troubles: { type: array, items: { $ref: "#/components/schemas/Trouble" }, description: "Problems that need an operator, even if the broker is ready. Omitted if there are none." }
        version: { type: string }
        disk: { $ref: "#/components/schemas/UUID" }
        run: { $ref: "#/components/schemas/UUID" }
        started: { $ref: "#/components/schemas/Time" }
        ports:
          type: object
          required: [client, producer, consumer, metrics, producerBinary]
          additionalProperties: { type: integer, minimum: 0 }
      additionalProperties: false
    Impairment:
      description: >-
        Why a running broker does not keep up. Omitted for a healthy broker. A broker with a stalled
        disk withdraws if its peers can do without it. It then rejects all requests except probes and
        status routes, with 503 and the reason `withdrawn`.
      type: object
      required: [cause, detail]
      properties:
        cause: { type: string, enum: [disk-stalled, disk-slow, cpu, network] }
        detail: { type: string, description: "The measurement, for operators." }
      additionalProperties: false
    Trouble:
      type: object
      required: [what, do]
      properties:
        what: { type: string }
        do: { type: string }
        peer: { type: integer, minimum: 0, description: Ordinal of the peer involved. }
        relayedPeer: { type: integer, minimum: 0, description: Ordinal of a peer that this broker reaches only through a relay. }
        fails:
          type: string
          enum: [writes, reads, peers, clients, topics, replication]
          description: >-
            The work that fails; absent if the broker does all of it. With `peer`, only connections to that broker fail.
            With `topics`, the topics that fill its disk take no records.
            `replication` is what a leader reports of a follower, so only the cluster status has it.
      additionalProperties: false
    Replica:
      type: object
      required: [ordinal, disk]
      properties:
        ordinal: { type: integer, minimum: 0 }
        disk: { $ref: "#/components/schemas/UUID" }
    GenerationID:
      type: object
      required: [start, version]
      properties:
        start: { $ref: "#/components/schemas/Token" }
        version: { type: integer, minimum: 1 }
    Survey:
      description: A broker's own status and its view of the ranges.
      type: object
      required: [ordinal, host, ready, reasons, version, disk, run, started, ports, ranges, clusterId, size, epoch]
      properties:
        ordinal: { type: integer, minimum: 0 }
        host: { type: string }
        ready: { type: boolean }
        reasons: { type: array, items: { type: string } }
        troubles: { type: array, items: { $ref: "#/components/schemas/Trouble" }, description: "Problems that need an operator, even if the broker is ready. Omitted if there are none." }
        version: { type: string }
        disk: { $ref: "#/components/schemas/UUID" }
        run: { $ref: "#/components/schemas/UUID" }
        started: { $ref: "#/components/schemas/Time" }
        ports: { type: object, additionalProperties: { type: integer, minimum: 0 } }
        ranges: { type: array, items: { $ref: "#/components/schemas/Range" } }
        clusterId: { $ref: "#/components/schemas/UUID" }
        size: { type: integer, minimum: 1 }
        epoch: { type: integer, minimum: 0 }
        zone: { type: string, description: "The broker's last known zone. Omitted if it has none." }
        formerDisks: { type: array, items: { $ref: "#/components/schemas/UUID" }, description: The ids that the disk had before power losses. }
        stopRequested: { type: boolean, description: The broker has received a stop signal. It stays ready while it postpones its shutdown. }
        usage: { $ref: "#/components/schemas/BrokerUsage" }
        repair: { $ref: "#/components/schemas/RepairStatus" }
        impaired: { $ref: "#/components/schemas/Impairment" }
        stalling: { $ref: "#/components/schemas/Impairment" }
        impairedPeers:
          type: object
          additionalProperties: { $ref: "#/components/schemas/Impairment" }
          description: The peers that this broker considers impaired, by ordinal.
        drainRate: { type: integer, format: int64, description: Bytes per second that this broker fetches while another is decommissioning. }
        drainTimeoutMs: { type: integer, format: int64, description: How long this broker keeps running to drain after its removal. }
        settings: { type: object, additionalProperties: { type: string }, description: "The settings that must be the same on all brokers, by name. Those of retention have the cluster's value in effect, which a broker's shorter or missing value does not change." }
        kafka: { type: array, items: { type: string }, description: "The advertised addresses of the internal and the external Kafka listener; empty if it is off." }
      additionalProperties: false
    RepairStatus:
      description: A broker's progress in copying the records that its replicas lack.
      type: object
      required: [missingRecords, missingBytes, copiedBytes, bytesPerSecond, secondsLeft, rateLimit, availableBytes]
      properties:
        missingRecords: { type: integer, format: int64 }
        missingBytes: { type: integer, format: int64, description: An estimate; -1 if unknown. }
        copiedBytes: { type: integer, format: int64, description: "Since the broker last lacked nothing, or started." }
        bytesPerSecond: { type: integer, format: int64, description: The speed of the last ten seconds. }
        secondsLeft: { type: integer, format: int64, description: At that speed; -1 if unknown. }
        waits: { type: string, description: What a stopped copy waits for. }
        incomplete: { type: boolean, description: "Some logs have not been checked yet, so more records may be missing." }
        lostOffsets: { type: integer, format: int64, description: Retained offsets that no broker can supply. They do not count as missing. }
        rateLimit: { type: integer, format: int64, description: In bytes per second. }
        overridden: { type: boolean, description: The limit was set at run time. }
        availableBytes: { type: integer, format: int64, description: Free disk space outside the reserve. }
      additionalProperties: false
    BrokerUsage:
      description: A broker's disk usage, and the writes that it has committed as a leader since it started.
      type: object
      required: [producedRecords, producedBytes, storedBytes, diskBytes, freeBytes]
      properties:
        producedRecords: { type: integer, format: int64 }
        producedBytes: { type: integer, format: int64, description: "Size of their keys, values and headers." }
        storedBytes: { type: integer, format: int64, description: Size of all segments. }
        diskBytes: { type: integer, format: int64, description: Size of the file system. }
        freeBytes: { type: integer, format: int64 }
      additionalProperties: false
    Holding:
      description: A broker's replica of a log.
      type: object
      required: [log, name, partitions, start, end, highWatermark, bytes, lacks]
      properties:
        log:
          type: object
          required: [topic, partition]
          properties:
            topic: { $ref: "#/components/schemas/UUID" }
            partition: { type: integer, minimum: 0 }
        name:
          type: string
          description: >-
            The topic name. Logs with the brokers' own state of a topic have the prefix `@producers:`,
            `@transactions:`, `@starts:` or `@queues:`.
        positions: { type: boolean, description: Whether this log stores the topic's committed offsets. }
        partitions: { type: integer, minimum: 1 }
        start: { type: integer, format: int64, minimum: 0 }
        end: { type: integer, format: int64, minimum: 0 }
        highWatermark: { type: integer, format: int64, minimum: 0 }
        bytes: { type: integer, format: int64, minimum: 0 }
        lacks: { type: integer, format: int64, minimum: 0, description: Number of records between `start` and `end` that are missing or damaged on this disk. }
        expired: { type: integer, format: int64, minimum: 1, description: "The part of `bytes` that is kept only for consumer groups, and goes when space is low." }
        recent: { type: integer, format: int64, minimum: 1, description: "Number of a topic's records that were appended in the last minute, if this replica knows of any." }
        topicPartitions: { type: integer, minimum: 1, description: The topic's partition count. Present with `recent`. }
        decided: { $ref: "#/components/schemas/OffsetRange", description: "The log's bounds at the last change of leader, if this broker is a replica." }
      additionalProperties: false
    Sum:
      type: object
      required: [from, to, records, bytes, sum, lacks]
      properties:
        from: { type: integer, format: int64, minimum: 0, description: "The requested offset or the log start offset, whichever is higher." }
        to: { type: integer, format: int64, minimum: 0, description: "The offset reached, exclusive." }
        records: { type: integer, format: int64, minimum: 0 }
        bytes: { type: integer, format: int64, minimum: 0 }
        sum: { type: string, description: "Checksum of the available records, a 64-bit integer." }
        lacks: { type: array, items: { $ref: "#/components/schemas/OffsetRange" }, description: Missing or damaged offset ranges. }
        compaction:
          description: Present for a compacted log. Below `target`, checksums are comparable only between replicas with the same values, `cleaned` = `target` and `purged` = `horizon`.
          type: object
          required: [target, cleaned, horizon, purged]
          properties:
            target: { type: integer, format: int64, minimum: 0, description: Superseded records below this offset may have been removed. }
            cleaned: { type: integer, format: int64, minimum: 0, description: The `target` of the last complete pass. }
            horizon: { type: integer, format: int64, minimum: 0, description: Tombstones below this offset may have been removed. }
            purged: { type: integer, format: int64, minimum: -1, description: "The `horizon` of the last complete pass, or -1 if it must be repeated." }
          additionalProperties: false
      additionalProperties: false
    Generation:
      description: One leadership term of a token range.
      type: object
      required: [start, end, version, leader, followers, replicas, run, status, timestamp]
      properties:
        start: { $ref: "#/components/schemas/Token" }
        end: { $ref: "#/components/schemas/Token" }
        version: { type: integer, minimum: 1 }
        leader: { type: integer, minimum: 0 }
        followers: { type: array, items: { type: integer } }
        replicas:
          type: array
          items:
            type: object
            required: [ordinal, disk]
            properties:
              ordinal: { type: integer }
              disk: { $ref: "#/components/schemas/UUID" }
        run: { $ref: "#/components/schemas/UUID" }
        parents:
          type: array
          items:
            type: object
            required: [start, version]
            properties:
              start: { $ref: "#/components/schemas/Token" }
              version: { type: integer, minimum: 1 }
        txLeader: { type: integer }
        tx: { $ref: "#/components/schemas/UUID" }
        clusterSize: { type: integer, minimum: 1 }
        timestamp: { type: integer, format: int64, description: Decision time in milliseconds since the epoch. }
        status: { type: integer, enum: [0, 1, 2], description: "0 proposed, 1 accepted, 2 committed." }
        reason: { type: string, description: "Why the generation began, for example genesis, restart or failover." }
    Range:
      description: A token range, its leader and the state of its replicas.
      type: object
      required: [generation, state, replicas]
      properties:
        generation: { $ref: "#/components/schemas/Generation" }
        state:
          type: string
          enum: [open, between, waiting]
          description: >-
            `open`: the leader accepts writes. `between`: writes wait for a leader election. `waiting`: no
            broker can currently lead the range.
        waits: { type: string, description: What the range is waiting for. }
        powerLoss: { type: string, format: date-time, description: "When the range last resumed after a majority of its replicas lost power under `flush=interval`. Omitted if it never did." }
        replicas:
          description: Replica state as seen by the leader. Empty if the leader did not respond.
          type: array
          items:
            type: object
            required: [ordinal, disk, role, connected, inStep, lagRecords, lagBytes, missing]
            properties:
              ordinal: { type: integer, minimum: 0 }
              disk: { $ref: "#/components/schemas/UUID" }
              role: { type: string, enum: [leader, follower] }
              connected: { type: boolean }
              inStep: { type: boolean, description: Whether the replica is in sync. An in-sync replica receives live writes and has confirmed all but the most recent records of this generation. }
              lagRecords: { type: integer, format: int64, minimum: 0 }
              lagBytes: { type: integer, format: int64, minimum: 0 }
              missing: { type: integer, format: int64, minimum: -1, description: Records of earlier generations that the replica has yet to fetch. -1 is unknown. }
              lastHeard: { $ref: "#/components/schemas/Time" }
              fault:
                description: Present while the follower does not keep up with its leader, and for five seconds after. It then gets no range that another broker can take.
                type: object
                required: [cause, detail, since]
                properties:
                  cause: { type: string, enum: [failing, lagging], description: "`failing`: its writes fail. `lagging`: it stores records long after their commit." }
                  detail: { type: string, description: The leader's latest observation. }
                  since: { $ref: "#/components/schemas/Time" }
                  lasting: { type: boolean, description: Whether the fault has gone on for three failure timeouts. }
                additionalProperties: false
            additionalProperties: false
      additionalProperties: false
    Storage:
      description: Disk usage of the responding broker, in bytes.
      type: object
      required: [dir, bytes, total, free, reserve, full, flush]
      properties:
        dir: { type: string }
        bytes: { type: integer, format: int64, minimum: 0, description: Total size of all segments. }
        total: { type: integer, format: int64, minimum: 0 }
        free: { type: integer, format: int64, minimum: 0 }
        reserve: { type: integer, format: int64, minimum: 0, description: Free space that producers cannot use. }
        full: { type: boolean, description: Whether produce requests are rejected for lack of space. }
        flush: { type: string, enum: [always, interval] }
      additionalProperties: false
