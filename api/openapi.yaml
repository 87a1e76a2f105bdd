openapi: 3.1.0
info:
  title: Skein
  version: "1"
  summary: A durable, ordered message log over HTTP.
  description: |
    What a broker says and understands over HTTP. docs/http-api.md tells the same with examples.

    Port 9250 serves all paths but /metrics. Produce paths are also on 9251, consume paths also on 9252, /metrics is on
    9253 with the health paths. All ports speak HTTP/1.1 and HTTP/2 with prior knowledge.

    Paths are not redirected: a doubled or trailing slash is dropped. OPTIONS on any path answers 200 with `Allow`, HEAD
    as GET without the body, another method 405 with `Allow`, an unknown path 404. Headers above 64 KiB are 431.

    Any request may send `Skein-Cluster-Id` with the id that GET /v1/brokers returns in that header. The request is then
    rejected unprocessed by a broker of another cluster (412, `Skein-Reason: cluster-mismatch`) or of no cluster yet (503).

    Fixed path segments may be singular or plural, and `messages` and `records` are interchangeable. Query parameter
    names ignore case, `_`, `-` and `.`, and common aliases such as `key` and `groupId` work. Any other parameter is
    ignored and reported in a `Skein-Warning` response header, as is other input that is accepted but suspicious.

    A browser request from another origin that changes state, including a group stream, gets 403 with
    `Skein-Reason: cross-origin` unless the origin is listed in allowed-origins (or, for streams, stream-origins).
  license:
    name: Apache-2.0
    identifier: Apache-2.0
servers:
  - url: http://127.0.0.1:9250
    description: Discovery, admin, and the produce and consume paths.
  - url: http://127.0.0.1:9251
    description: Produce paths.
  - url: http://127.0.0.1:9252
    description: Consume paths.
  - url: http://127.0.0.1:9253
    description: Metrics.
security: []
tags:
  - name: produce
    description: Store records.
  - name: consume
    description: Read records as a member of a group, with positions that the broker keeps.
  - name: read
    description: Read a partition without a group.
  - name: topics
    description: Create, look at, change and delete topics.
  - name: groups
    description: Look at consumer groups, move and forget their positions.
  - name: lag
    description: Verdicts on consumer groups, in the form that users of Burrow know.
  - name: cluster
    description: Brokers and their state.

paths:
  /v1/topic/{topic}/messages:
    parameters:
      - $ref: "#/components/parameters/Topic"
    post:
      operationId: produce
      tags: [produce]
      summary: Store one or more records.
      description: |
        The media type and `split` determine how the body holds records. The key, headers and timestamp of the request
        apply to every record that has none of its own. Text formats may have a byte order mark, or a `charset` of
        UTF-16 or ISO-8859-1; they are stored as UTF-8.

        `traceparent` and `tracestate` become record headers. So do the attributes of a binary CloudEvent (`ce-id` becomes
        `ce_id`) and its `content-type`. The `partitionkey` of a CloudEvent is the default key.

        A request whose records need more than 2.625 times memory-budget (168 MiB by default, about a million small
        records) gets 413. A request that cannot reserve its memory within 2 seconds gets 429.

        200 means written: with flush=always on stable storage. The other statuses keep apart what was not written
        (400 to 422, 421, 429, 503, 507) from what is unknown (504, 500): repeat the latter with the same
        Idempotency-Key.
      parameters:
        - name: partitionKey
          in: query
          description: >-
            Key of the records, 1 to 255 bytes. Records of one key keep their order. Without a key the broker takes one
            of the partitions it leads.
          schema: { type: string, maxLength: 255 }
        - name: partition
          in: query
          description: >-
            Number of the partition that the records go to, whatever their keys. Required for stored batches.
          schema: { type: integer, minimum: 0 }
        - name: timestamp
          in: query
          description: >-
            Time of the records, as RFC 3339 or microseconds since the epoch; default now. A time outside the years 1990
            to 2199 gets a Skein-Warning.
          schema:
            anyOf: [{ type: integer, format: int64, minimum: 0 }, { type: string }]
        - name: split
          in: query
          description: >-
            `lines` stores one record per non-blank line of any text, `array` one per element of a JSON array, and
            `none` the exact bytes of the body as one record. Not allowed with the vnd media types.
          schema: { type: string, enum: [lines, array, none] }
        - name: topicId
          in: query
          description: >-
            The ID that the topic must have. A recreated topic gets 409 with `Skein-Reason: topic-changed`. A missing
            topic gets 404 and is not created.
          schema: { $ref: "#/components/schemas/UUID" }
        - name: Idempotency-Key
          in: header
          description: >-
            1 to 255 bytes. A repeated request with the same key and body is answered as the first one was, with
            Skein-Duplicate, and stores nothing. Keys are remembered for 10 minutes or 10,000 keys of a partition
            (settings idempotency-window and idempotency-keys).
          schema: { type: string, minLength: 1, maxLength: 255 }
        - name: Skein-Header
          in: header
          description: >-
            A record header, `name=value`. Repeatable, up to 100. `Skein-Header-NAME: value` does the same for clients
            that cannot repeat a header; NAME is lowercased.
          schema: { type: string }
        - name: Content-Encoding
          in: header
          description: Size limits apply both before and after decompression.
          schema: { type: string, enum: [identity, gzip, x-gzip, zstd, deflate, snappy, x-snappy-framed] }
      requestBody:
        required: true
        description: Not empty, up to max-request-bytes (16 MiB); a record up to max-record-bytes (1 MiB).
        content:
          application/x-ndjson:
            schema:
              description: >-
                One JSON value per line. Blank lines are skipped, and an invalid line rejects the request. Aliases include
                application/ndjson, application/jsonl and application/jsonlines.
              type: string
          application/vnd.skein.records+json:
            schema:
              description: RecordInput objects, arrays of them, or poll and read responses, separated by any white space.
              type: string
          application/cloudevents-batch+json:
            schema:
              description: A JSON array of structured CloudEvents. Each becomes one record.
              type: string
          application/vnd.skein.recordbatch:
            schema:
              description: >-
                1 to 64 record batches of magic 2, back to back, for the one partition that the query names. They are
                checked and stored as they are. A batch with a producer id (1 to 2^61-1), epoch and base sequence is
                stored once, however often it is sent.
              type: string
          application/vnd.polar.producer.frames:
            schema:
              description: "Any number of: length of a record, 4 bytes, big-endian, and its bytes."
              type: string
          "*/*":
            schema:
              description: The body is one record, as it is.
              type: string
      responses:
        "200":
          description: Written.
          headers:
            Skein-Warning:
              description: Input that was accepted but is probably a mistake. Repeated up to 6 times.
              schema: { type: string }
            Skein-Duplicate:
              description: >-
                This is the answer to an earlier request with the same Idempotency-Key, or all batches were stored before.
              schema: { type: string, const: "true" }
            Skein-Leader:
              description: >-
                Ordinal of the broker that leads the partition that the query names. Refusals have it too, where it is known.
              schema: { type: string, pattern: "^[0-9]+$" }
          content:
            text/html:
              schema: { type: string, const: OK }
            application/json:
              schema:
                description: >-
                  With `Accept` naming application/json. One receipt for each record, or for each stored batch, in the
                  order of the request.
                type: array
                items:
                  anyOf:
                    - { $ref: "#/components/schemas/Receipt" }
                    - { $ref: "#/components/schemas/BatchReceipt" }
        "400": { $ref: "#/components/responses/BadRequest" }
        "404": { $ref: "#/components/responses/NotFound" }
        "408": { $ref: "#/components/responses/Timeout" }
        "409":
          description: >-
            A batch of a producer comes before one that is stored, and is not known itself; Skein-Reason is
            `stale-sequence`. Or `topicId` does not match; Skein-Reason is `topic-changed`.
          content:
            application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
        "413": { $ref: "#/components/responses/TooLarge" }
        "415": { $ref: "#/components/responses/UnsupportedEncoding" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "422":
          description: The Idempotency-Key was used with another request. Not written.
          content:
            application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
        "429": { $ref: "#/components/responses/Busy" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
        "507": { $ref: "#/components/responses/DiskFull" }

  /v1/consumer/register:
    put:
      operationId: register
      tags: [consume]
      summary: Become a member of a group.
      description: |
        By query: the consumer names its id in each request, over any connection, and leaves when it is silent for
        consumer-idle-timeout (2 minutes). By JSON body: the connection stands for the consumer, and it leaves when the
        connection closes. With `ackMode=explicit`, both forms identify the consumer by id, never by connection.
        Consumer ids are unique across all groups. Repeating a registration is safe.

        `onNewGroup` says where a group starts on partitions where it has no position: at their end (latest) or start
        (earliest). It is resolved when the group first meets a topic, and stored.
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
        "409":
          description: The cluster's feature level is too low for `ackMode=explicit`.
          content:
            application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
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
      summary: Become a member of a group.
      description: As PUT.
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
        "409":
          description: The cluster's feature level is too low for `ackMode=explicit`.
          content:
            application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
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
      summary: Get the next records.
      description: |
        Without `ack`, a poll commits the previous response in implicit mode and nothing in explicit mode. With `ack` it commits
        exactly the answer named, or nothing (`none`, and what is open is delivered again).

        The form is chosen by the first media type of `Accept`; anything but those listed gets the binary form.
      parameters:
        - $ref: "#/components/parameters/ConsumerID"
        - $ref: "#/components/parameters/Wait"
        - $ref: "#/components/parameters/MaxBytes"
        - $ref: "#/components/parameters/MaxRecords"
        - $ref: "#/components/parameters/Ack"
        - $ref: "#/components/parameters/Ahead"
        - $ref: "#/components/parameters/Chunks"
        - $ref: "#/components/parameters/Local"
      responses:
        "200":
          description: Records, one chunk of each partition where few wait, but for the forms of media types vnd.skein.
          headers:
            Skein-Poll-Id: { $ref: "#/components/headers/PollID" }
            Skein-Assignment: { $ref: "#/components/headers/Assignment" }
            Skein-Ack: { $ref: "#/components/headers/Ack" }
            Skein-Damaged: { $ref: "#/components/headers/Damaged" }
            Cache-Control: { $ref: "#/components/headers/NoStore" }
          content:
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
                description: Chunks as they are stored, docs/internals/formats.md, "Items of a poll".
                type: string
            application/vnd.polar.consumermessage:
              schema:
                description: docs/wire.md, section 5.2.1.
                type: string
        "204":
          description: No records. Ask again after Retry-After, or at once where that is not there.
          headers:
            Retry-After: { $ref: "#/components/headers/RetryAfter" }
            Skein-Reason:
              description: Why there are none, where it is not that there is nothing new.
              schema: { type: string, enum: [unassigned, not-leader, superseded, shutting-down] }
            Skein-Assignment: { $ref: "#/components/headers/Assignment" }
            Skein-Ack: { $ref: "#/components/headers/Ack" }
            Skein-Damaged: { $ref: "#/components/headers/Damaged" }
            Cache-Control: { $ref: "#/components/headers/NoStore" }
        "400": { $ref: "#/components/responses/BadRequest" }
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
      summary: Commit what was delivered.
      description: |
        Answers when the positions are on stable storage. Without a body it commits the last answer (or the one that
        `ack` names); with a body, only up to the offsets named there.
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
              description: Partitions that belong to another member or origin by now, `topic/partition`. Repeatable.
              schema: { type: string }
            Retry-After: { $ref: "#/components/headers/RetryAfter" }
            Cache-Control: { $ref: "#/components/headers/NoStore" }
        "400": { $ref: "#/components/responses/BadRequest" }
        "409":
          description: >-
            The consumer is not registered, the answer that `ack` names is not its last one, or another origin or
            member reads now.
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
      summary: Refuse records of the last answer, to get them again later.
      description: |
        Answers when that is on a majority. The group goes on meanwhile: the refused records count as dealt with for the
        position, and each comes again by itself after its delay, to whichever member owns the partition then. After
        `maxDeliveries` refusals a record goes to the topic of dead letters instead.
      parameters:
        - $ref: "#/components/parameters/ConsumerID"
        - name: ack
          in: query
          description: The poll id of the response, if the body has no `ack`.
          schema: { type: string }
      requestBody:
        required: false
        content:
          application/json:
            schema: { $ref: "#/components/schemas/Nack" }
      responses:
        "204":
          description: Refused.
          headers:
            Cache-Control: { $ref: "#/components/headers/NoStore" }
        "400": { $ref: "#/components/responses/BadRequest" }
        "409":
          description: >-
            The consumer is not registered, the answer that `ack` names is not open, or another origin or member reads
            now.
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
      summary: Stay in the group during long work.
      description: |
        Resets the consumer's idle timer without committing or releasing records. A consumer that is identified by id
        may send it to any broker. Send it at least three times per idle timeout.
      parameters:
        - $ref: "#/components/parameters/ConsumerID"
      responses:
        "204":
          description: The consumer is still a member.
          headers:
            Skein-Assignment: { $ref: "#/components/headers/Assignment" }
            Cache-Control: { $ref: "#/components/headers/NoStore" }
        "400": { $ref: "#/components/responses/BadRequest" }
        "409": { $ref: "#/components/responses/NotRegistered" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }

  /v1/consumer/goodbye:
    post:
      operationId: goodbye
      tags: [consume]
      summary: Commit the last answer and leave the group.
      parameters:
        - $ref: "#/components/parameters/ConsumerID"
        - $ref: "#/components/parameters/Ack"
        - name: commit
          in: query
          description: false leaves without a commit.
          schema: { type: boolean, default: true }
      responses:
        "200":
          description: Gone.
          headers:
            Skein-Ack: { $ref: "#/components/headers/Ack" }
          content:
            text/html:
              schema: { type: string, const: OK }
        "400": { $ref: "#/components/responses/BadRequest" }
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
      description: Begins at the start of the partition, unless one of offset, time and last says otherwise.
      parameters:
        - $ref: "#/components/parameters/Topic"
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
          description: Begin with the first record appended at this time or later. RFC 3339, or ms since the epoch.
          schema: { type: string }
        - name: last
          in: query
          description: Begin this many records before the end.
          schema: { type: integer, format: int64, minimum: 0 }
        - $ref: "#/components/parameters/MaxRecords"
        - $ref: "#/components/parameters/MaxBytes"
        - $ref: "#/components/parameters/Wait"
        - $ref: "#/components/parameters/ExpectedTopicID"
      responses:
        "200":
          description: Records; none at the end of the partition.
          headers:
            Skein-Next-Offset:
              description: Where to go on.
              schema: { type: integer, format: int64 }
            Skein-Damaged: { $ref: "#/components/headers/Damaged" }
            Skein-Topic-Id: { $ref: "#/components/headers/TopicID" }
            Cache-Control: { $ref: "#/components/headers/NoStore" }
          content:
            application/json:
              schema: { $ref: "#/components/schemas/ReadPage" }
            application/vnd.skein.recordbatch:
              schema:
                description: With this media type in `Accept`. Chunks as they are stored, back to back (docs/internals/formats.md).
                type: string
        "400": { $ref: "#/components/responses/BadRequest" }
        "404": { $ref: "#/components/responses/NotFound" }
        "409":
          description: The topic does not have the id in `topicId` (reason `topic-changed`).
          content:
            application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
        "416":
          description: The offset is outside the partition.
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
      summary: Records of a topic as server-sent events.
      description: >-
        An answer that goes on until the client goes or the broker stops. Each event is one record. Without a group its id says where all partitions
        of the stream stand; with a group the client is a member of it while the stream is open.
        A browser EventSource receives a transient error or an unknown topic as status 200 with one `unavailable` event, so that it reconnects.
      parameters:
        - $ref: "#/components/parameters/Topic"
        - name: from
          in: query
          description: Where to begin; with a group, where a new one begins.
          schema: { type: string, enum: [latest, earliest], default: latest }
        - name: offset
          in: query
          description: First offset to read. Needs one partition; not with a group.
          schema: { type: integer, format: int64, minimum: 0 }
        - name: time
          in: query
          description: Begin with the first records appended at this time or later. RFC 3339, or ms since the epoch. Not with a group.
          schema: { type: string }
        - name: partition
          in: query
          description: Partitions to read; default all. Not with a group.
          schema: { type: array, items: { type: integer, minimum: 0 } }
        - name: group
          in: query
          schema: { type: string }
        - name: consumerId
          in: query
          description: With a group, id of the member; made up when it is missing.
          schema: { type: string }
        - name: ackMode
          in: query
          description: >-
            With `explicit`, only a commit whose `ack` is an event id commits, and Last-Event-ID is ignored.
            Requires `consumerId`.
          schema: { $ref: "#/components/schemas/AckMode" }
        - name: maxUnacked
          in: query
          description: With `ackMode=explicit`, the most unacknowledged events per source broker. Values above 10000 are lowered.
          schema: { type: integer, minimum: 1, default: 1000 }
        - name: heartbeat
          in: query
          description: A comment comes when there was nothing for so long, 1s to 10m.
          schema: { type: string }
        - name: lastEventId
          in: query
          description: As the header Last-Event-ID.
          schema: { type: string }
        - name: Last-Event-ID
          in: header
          description: Go on behind the event with this id.
          schema: { type: string }
        - $ref: "#/components/parameters/ExpectedTopicID"
      responses:
        "200":
          description: The stream.
          headers:
            Skein-Ack-Mode:
              description: Present in explicit mode.
              schema: { $ref: "#/components/schemas/AckMode" }
            Skein-Topic-Id: { $ref: "#/components/headers/TopicID" }
            Cache-Control: { $ref: "#/components/headers/NoStore" }
          content:
            text/event-stream:
              schema: { type: string }
        "400": { $ref: "#/components/responses/BadRequest" }
        "404": { $ref: "#/components/responses/NotFound" }
        "406":
          description: Accept names other types only.
          content:
            application/problem+json:
              schema: { $ref: "#/components/schemas/Problem" }
        "409":
          description: The topic does not have the id in `topicId` (reason `topic-changed`), or the cluster's feature level is too low for `ackMode=explicit`.
          content:
            application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
        "416":
          description: The offset is outside the partition.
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
      summary: List topics by name. Internal ones are left out.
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
          description: A topic of that name exists and is alike in all that was asked for.
          content:
            application/json: { schema: { $ref: "#/components/schemas/Topic" } }
        "201":
          description: Created.
          headers:
            Location:
              schema: { type: string }
          content:
            application/json: { schema: { $ref: "#/components/schemas/Topic" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "409":
          description: A topic of that name exists with other settings, or there are as many topics as there may be.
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
        "404": { $ref: "#/components/responses/NotFound" }
    put:
      operationId: ensureTopic
      tags: [topics]
      summary: Make a topic with the defaults if there is none, as a first produce does, and describe it.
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
        "404": { $ref: "#/components/responses/NotFound" }
        "409":
          description: There are as many topics as there may be.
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
      summary: Change settings of a topic.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [config]
              properties:
                config: { $ref: "#/components/schemas/TopicPatch" }
              additionalProperties: false
      responses:
        "200":
          description: The topic as it is now.
          content:
            application/json: { schema: { $ref: "#/components/schemas/Topic" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "404": { $ref: "#/components/responses/NotFound" }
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
      summary: Delete a topic with its records and the positions of its groups.
      responses:
        "204": { description: Deleted. }
        "400": { $ref: "#/components/responses/BadRequest" }
        "404": { $ref: "#/components/responses/NotFound" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
        "507": { $ref: "#/components/responses/DiskFull" }

  /v1/groups:
    get:
      operationId: listGroups
      tags: [groups]
      summary: List consumer groups, those with members and those with stored positions.
      responses:
        "200":
          description: The groups.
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

  /v1/groups/{group}:
    parameters:
      - $ref: "#/components/parameters/Group"
    get:
      operationId: describeGroup
      tags: [groups]
      summary: Describe a group, its members and where it stands.
      responses:
        "200":
          description: The group.
          content:
            application/json: { schema: { $ref: "#/components/schemas/GroupDetail" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "404": { $ref: "#/components/responses/NotFound" }
    delete:
      operationId: deleteGroup
      tags: [groups]
      summary: Forget a group and its positions.
      responses:
        "204": { description: Forgotten. }
        "400": { $ref: "#/components/responses/BadRequest" }
        "404": { $ref: "#/components/responses/NotFound" }
        "409":
          description: Members are live.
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
      summary: Whether a group keeps up, and what waits for it.
      description: As it is now; the brokers that lead its partitions are asked. See docs/lag.md.
      responses:
        "200":
          description: The verdict.
          content:
            application/json: { schema: { $ref: "#/components/schemas/GroupLag" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "404": { $ref: "#/components/responses/NotFound" }

  /v3/kafka:
    get:
      operationId: listLagClusters
      tags: [lag]
      summary: List the clusters that are watched.
      responses:
        "200":
          description: What was asked for.
          content:
            application/json:
              schema:
                allOf:
                  - $ref: "#/components/schemas/LagAnswer"
                  - type: object
                    required: [clusters]
                    properties:
                      clusters: { type: array, items: { type: string } }

  /v3/kafka/{cluster}:
    parameters:
      - $ref: "#/components/parameters/LagCluster"
    get:
      operationId: describeLagCluster
      tags: [lag]
      summary: How a cluster is watched.
      responses:
        "200":
          description: What was asked for.
          content:
            application/json:
              schema:
                allOf:
                  - $ref: "#/components/schemas/LagAnswer"
                  - type: object
                    required: [module]
                    properties:
                      module: { type: object }
        "404":
          description: There is none.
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
          description: What was asked for.
          content:
            application/json:
              schema:
                allOf:
                  - $ref: "#/components/schemas/LagAnswer"
                  - type: object
                    required: [topics]
                    properties:
                      topics: { type: array, items: { type: string } }
        "404":
          description: There is none.
          content:
            application/json: { schema: { $ref: "#/components/schemas/LagAnswer" } }

  /v3/kafka/{cluster}/topic/{topic}:
    parameters:
      - $ref: "#/components/parameters/LagCluster"
      - $ref: "#/components/parameters/Topic"
    get:
      operationId: describeLagTopic
      tags: [lag]
      summary: The ends of the partitions of a topic.
      responses:
        "200":
          description: What was asked for.
          content:
            application/json:
              schema:
                allOf:
                  - $ref: "#/components/schemas/LagAnswer"
                  - type: object
                    required: [offsets]
                    properties:
                      offsets: { type: array, items: { type: integer, minimum: 0 } }
        "404":
          description: There is none.
          content:
            application/json: { schema: { $ref: "#/components/schemas/LagAnswer" } }

  /v3/kafka/{cluster}/topic/{topic}/consumers:
    parameters:
      - $ref: "#/components/parameters/LagCluster"
      - $ref: "#/components/parameters/Topic"
    get:
      operationId: listLagReaders
      tags: [lag]
      summary: List the groups that read a topic.
      responses:
        "200":
          description: What was asked for.
          content:
            application/json:
              schema:
                allOf:
                  - $ref: "#/components/schemas/LagAnswer"
                  - type: object
                    required: [consumers]
                    properties:
                      consumers: { type: array, items: { type: string } }
        "404":
          description: There is none.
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
          description: What was asked for.
          content:
            application/json:
              schema:
                allOf:
                  - $ref: "#/components/schemas/LagAnswer"
                  - type: object
                    required: [consumers]
                    properties:
                      consumers: { type: array, items: { type: string } }
        "404":
          description: There is none.
          content:
            application/json: { schema: { $ref: "#/components/schemas/LagAnswer" } }

  /v3/kafka/{cluster}/consumer/{consumer}:
    parameters:
      - $ref: "#/components/parameters/LagCluster"
      - $ref: "#/components/parameters/LagGroup"
    get:
      operationId: describeLagGroup
      tags: [lag]
      summary: The last commits of a group, by topic and partition.
      responses:
        "200":
          description: What was asked for.
          content:
            application/json:
              schema:
                allOf:
                  - $ref: "#/components/schemas/LagAnswer"
                  - type: object
                    required: [topics]
                    properties:
                      topics: { type: object, additionalProperties: { type: array, items: { type: object } } }
        "404":
          description: There is none.
          content:
            application/json: { schema: { $ref: "#/components/schemas/LagAnswer" } }
    delete:
      operationId: forgetLagGroup
      tags: [lag]
      summary: Let the window of a group begin anew.
      description: A group of a broker comes back with the next look while it has positions; DELETE /v1/groups/{group} forgets those.
      responses:
        "200":
          description: Done, also for a group that is not known.
          content:
            application/json: { schema: { $ref: "#/components/schemas/LagAnswer" } }

  /v3/kafka/{cluster}/consumer/{consumer}/status:
    parameters:
      - $ref: "#/components/parameters/LagCluster"
      - $ref: "#/components/parameters/LagGroup"
    get:
      operationId: judgeLagGroup
      tags: [lag]
      summary: The verdict on a group, with the partitions that are not OK.
      responses:
        "200":
          description: What was asked for.
          content:
            application/json:
              schema:
                allOf:
                  - $ref: "#/components/schemas/LagAnswer"
                  - type: object
                    required: [status]
                    properties:
                      status: { $ref: "#/components/schemas/LagStatus" }
        "404":
          description: There is none.
          content:
            application/json: { schema: { $ref: "#/components/schemas/LagAnswer" } }

  /v3/kafka/{cluster}/consumer/{consumer}/lag:
    parameters:
      - $ref: "#/components/parameters/LagCluster"
      - $ref: "#/components/parameters/LagGroup"
    get:
      operationId: judgeLagPartitions
      tags: [lag]
      summary: The verdict on a group, with all partitions.
      responses:
        "200":
          description: What was asked for.
          content:
            application/json:
              schema:
                allOf:
                  - $ref: "#/components/schemas/LagAnswer"
                  - type: object
                    required: [status]
                    properties:
                      status: { $ref: "#/components/schemas/LagStatus" }
        "404":
          description: There is none.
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
      summary: Let the window of a group begin anew on one topic.
      description: A group of a broker comes back with the next look while it has positions; DELETE /v1/groups/{group} forgets those.
      responses:
        "200":
          description: Done, also for a group that is not known.
          content:
            application/json: { schema: { $ref: "#/components/schemas/LagAnswer" } }

  /v1/groups/{group}/seek:
    parameters:
      - $ref: "#/components/parameters/Group"
    post:
      operationId: seekGroup
      tags: [groups]
      summary: Move the positions of a group on one topic.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/Seek" }
      responses:
        "200":
          description: The positions that were set.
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
        "404": { $ref: "#/components/responses/NotFound" }
        "409":
          description: Members are live, and force is not set.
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
      summary: How a group deals with records that are refused.
      responses:
        "200":
          description: The settings.
          content:
            application/json: { schema: { $ref: "#/components/schemas/GroupSettings" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }
    patch:
      operationId: patchGroup
      tags: [groups]
      summary: Change some of them.
      description: Fields that are left out stay; null goes back to the default. All brokers know within seconds.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/GroupSettingsPatch" }
      responses:
        "200":
          description: The settings that hold now.
          content:
            application/json: { schema: { $ref: "#/components/schemas/GroupSettings" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "409":
          description: The cluster's feature level is too low for countTimeouts.
          content:
            application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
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
      summary: Deliver one record to a group once more.
      description: Its deliveries are counted from the beginning. The position of the group does not move.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/Redeliver" }
      responses:
        "204": { description: It waits to be delivered. }
        "400": { $ref: "#/components/responses/BadRequest" }
        "404": { $ref: "#/components/responses/NotFound" }
        "410":
          description: The record is not stored any more.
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

  /v1/brokers:
    get:
      operationId: discover
      tags: [cluster]
      summary: The brokers, in ring order, and their ports.
      responses:
        "200":
          description: The brokers.
          headers:
            Skein-Cluster-Id:
              description: The cluster id. Absent until the broker has joined a cluster.
              schema: { type: string }
          content:
            application/json: { schema: { $ref: "#/components/schemas/Brokers" } }

  /v1/cluster:
    get:
      operationId: describeCluster
      tags: [cluster]
      summary: The cluster as this broker sees it, and its storage.
      responses:
        "200":
          description: The cluster.
          content:
            application/json: { schema: { $ref: "#/components/schemas/Cluster" } }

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
        "409":
          description: A broker is down or runs an older release.
          content:
            application/problem+json:
              schema: { $ref: "#/components/schemas/Problem" }
        "421": { $ref: "#/components/responses/Misdirected" }
        "500": { $ref: "#/components/responses/Internal" }
        "503": { $ref: "#/components/responses/Unavailable" }
        "504": { $ref: "#/components/responses/Unknown" }

  /v1/cluster/recover:
    post:
      operationId: recoverCluster
      tags: [cluster]
      summary: Go on without disks that are lost for good, where a majority is gone.
      description: |
        Ranges that have lost the majority of their replicas with these disks are closed by force and go on with those that are left. What only the lost disks
        held is lost, and the disks never take part again. Each log leaves out some offsets, so that none is given twice.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [lost]
              properties:
                lost:
                  description: The replicas whose disks are lost, as the generations name them.
                  type: array
                  minItems: 1
                  items: { $ref: "#/components/schemas/Replica" }
                margin: { type: integer, format: int64, minimum: 0, description: "Offsets to leave out above all that is known of a log; 0: 1,000,000." }
              additionalProperties: false
      responses:
        "200":
          description: The disks are given up.
          content:
            application/json:
              schema:
                type: object
                required: [ranges, gone]
                properties:
                  ranges: { type: array, items: { $ref: "#/components/schemas/GenerationID" }, description: "Those that are being closed, once all replicas that are left are there." }
                  gone: { type: array, items: { $ref: "#/components/schemas/GenerationID" }, description: Those of which no replica is left. }
                additionalProperties: false
        "400": { $ref: "#/components/responses/BadRequest" }
        "409": { description: There is nobody to recover from., content: { application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } } } }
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
      summary: One broker and the ranges as it knows them, whichever is asked.
      responses:
        "200":
          description: The broker.
          content:
            application/json: { schema: { $ref: "#/components/schemas/Survey" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /v1/brokers/{ordinal}/logs:
    parameters:
      - $ref: "#/components/parameters/Ordinal"
    get:
      operationId: listHoldings
      tags: [cluster]
      summary: What one broker holds of each log.
      parameters:
        - { name: after, in: query, description: "The log that the page before ended with: id of its topic, / and partition.", schema: { type: string } }
        - { name: limit, in: query, description: Most logs in the answer., schema: { type: integer, minimum: 1, maximum: 10000, default: 1000 } }
      responses:
        "200":
          description: A page, by topic id and partition.
          content:
            application/json:
              schema:
                type: object
                required: [logs, more]
                properties:
                  logs: { type: array, items: { $ref: "#/components/schemas/Holding" } }
                  more: { type: boolean, description: There is another page. }
                additionalProperties: false
        "400": { $ref: "#/components/responses/BadRequest" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /v1/brokers/{ordinal}/logs/{topic}/{partition}/sum:
    parameters:
      - $ref: "#/components/parameters/Ordinal"
      - { name: topic, in: path, required: true, description: The id of the topic., schema: { $ref: "#/components/schemas/UUID" } }
      - { name: partition, in: path, required: true, schema: { type: integer, minimum: 0 } }
    get:
      operationId: sumLog
      tags: [cluster]
      summary: A checksum of a part of a log, to compare replicas.
      description: The broker reads and checks that part, for one request at a time. Sums of parts that follow each other add up (modulo 2^64) to that of the whole.
      parameters:
        - { name: from, in: query, description: First offset., schema: { type: integer, format: int64, minimum: 0, default: 0 } }
        - { name: to, in: query, description: "Offset to end before; without it, the end of the log.", schema: { type: integer, format: int64, minimum: 0 } }
        - { name: maxBytes, in: query, description: "About how much is read; the answer tells how far that went.", schema: { type: integer, minimum: 1, maximum: 16777216, default: 4194304 } }
      responses:
        "200":
          description: The sum.
          content:
            application/json: { schema: { $ref: "#/components/schemas/Sum" } }
        "400": { $ref: "#/components/responses/BadRequest" }
        "503": { $ref: "#/components/responses/Unavailable" }

  /v1/generations:
    get:
      operationId: listGenerations
      tags: [cluster]
      summary: Which generations covered a token, and why each began.
      description: The latest 100, oldest first; of the whole ring when neither a token nor a key is given.
      parameters:
        - { name: token, in: query, description: A place on the ring., schema: { $ref: "#/components/schemas/Token" } }
        - { name: key, in: query, description: A partition key; its token is taken., schema: { type: string, minLength: 1, maxLength: 255 } }
      responses:
        "200":
          description: The generations.
          content:
            application/json:
              schema: { type: array, items: { $ref: "#/components/schemas/Generation" } }
        "400": { $ref: "#/components/responses/BadRequest" }

  /v1/openapi.yaml:
    get:
      operationId: openapi
      tags: [cluster]
      summary: This document.
      responses:
        "200":
          description: YAML.
          content:
            application/yaml:
              schema: { type: object }

  /status:
    get:
      operationId: status
      tags: [cluster]
      summary: Whether this port serves. On 9250, 9251 and 9252, each with its own text.
      responses:
        "200":
          description: It serves.
          content:
            text/plain:
              schema:
                type: string
                pattern: "^(Client discovery|Producer|Consumer) server listening on [0-9]+\n$"
        "503":
          description: The broker has just started and leads nothing yet.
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
      summary: Whether the process can answer. On 9250 and 9253.
      responses:
        "200":
          description: It can.
          headers:
            Cache-Control: { $ref: "#/components/headers/NoStore" }
          content:
            text/plain:
              schema: { type: string, const: "ok\n" }

  /healthz/ready:
    get:
      operationId: ready
      tags: [cluster]
      summary: Whether the broker takes requests, and if not, why. On 9250 and 9253.
      parameters:
        - name: caughtUp
          in: query
          description: >-
            Also require that the broker has caught up with the other replicas since it started.
            From ten seconds after the start, this is waived while no other broker has caught up.
          schema: { type: boolean, default: false }
      responses:
        "400": { $ref: "#/components/responses/BadRequest" }
        "200":
          description: It is ready.
          headers:
            Cache-Control: { $ref: "#/components/headers/NoStore" }
          content:
            application/json: { schema: { $ref: "#/components/schemas/Readiness" } }
        "503":
          description: It is not.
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
      summary: Metrics in the format of Prometheus. On 9253 only.
      responses:
        "200":
          description: Metrics.
          content:
            text/plain:
              schema: { type: string }
            application/openmetrics-text:
              schema: { type: string }

components:
  parameters:
    Ordinal: { name: ordinal, in: path, required: true, description: Number of the broker., schema: { type: integer, minimum: 0 } }
    Topic:
      name: topic
      in: path
      required: true
      description: 1 to 249 of A-Z a-z 0-9 . _ -; not "." or "..". Names that begin with __ can be read only.
      schema: { type: string }
    Group:
      name: group
      in: path
      required: true
      description: 1 to 255 bytes of UTF-8 without control characters.
      schema: { type: string }
    LagCluster:
      name: cluster
      in: path
      required: true
      description: Name of a cluster, by default skein for that of the broker.
      schema: { type: string }
    LagGroup:
      name: consumer
      in: path
      required: true
      description: Name of a group. A slash in it is written %2F.
      schema: { type: string }
    ConsumerID:
      name: consumerId
      in: query
      description: Of a consumer that registered by query; without it the connection stands for the consumer.
      schema: { type: string }
    Wait:
      name: wait
      in: query
      description: >-
        How long to wait when there is nothing: a number with a unit (500ms, 10s) or whole milliseconds. At most
        max-poll-wait (30s).
      schema: { type: string }
    MaxBytes:
      name: maxBytes
      in: query
      description: About how many bytes of records to answer with, at most max-poll-bytes (2 MiB). One record always fits.
      schema: { type: integer, minimum: 1 }
    MaxRecords:
      name: maxRecords
      in: query
      description: How many records to answer with.
      schema: { type: integer, minimum: 1 }
    Ack:
      name: ack
      in: query
      description: >-
        The Skein-Poll-Id of the response to commit, or none. A commit also accepts an event id of an explicit-mode
        stream, which covers that event and all earlier ones; in a nack it covers only that event.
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
        With `ack`: the Skein-Poll-Id of the newest answer that the client has, of each broker, separated by commas. What was
        delivered up to it stays open, and is read on behind.
      schema: { type: string }

    Chunks:
      name: chunks
      in: query
      description: >-
        Whether an answer in the plain or binary form has one chunk of each partition or as many as fit. Without it: one where up to
        256 records of the partition wait, else as many as fit.
      schema: { type: string, enum: [one, all] }
    Local:
      name: local
      in: query
      description: >-
        Only what the asked broker leads. A poll that waits ends early when other partitions are the consumer's.
      schema: { type: boolean, default: false }

    RegisterConsumerID:
      name: consumerId
      in: query
      description: 1 to 255 bytes. `consumer_id` is understood too.
      schema: { type: string }
    RegisterGroup:
      name: group
      in: query
      description: Default `default`.
      schema: { type: string }
    RegisterTopic:
      name: topic
      in: query
      description: Repeatable. Topics that do not exist yet are joined when they do.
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
      description: How long the consumer may send nothing before it leaves, from 10 s; at most, and by default, consumer-idle-timeout.
      schema: { type: string, examples: ["45s"] }

  requestBodies:
    ConsumerInfo:
      required: false
      content:
        application/json:
          schema: { $ref: "#/components/schemas/ConsumerInfo" }

  headers:
    RetryAfter:
      description: Seconds after which to ask again.
      schema: { type: integer, minimum: 1 }
    Reason:
      description: Why, in a word that programs may switch on.
      schema: { type: string, enum: [busy, unavailable, shutting-down, disk-full] }
    Assignment:
      description: A hash of the consumer's partitions as this broker knows them. It changes on a rebalance and when a topic is re-created.
      schema: { type: string }
    PollID:
      description: Names this answer, for `ack`.
      schema: { type: string }
    Ack:
      description: >-
        What became of the answer before: it was committed now (committed), in part, since some partitions are
        another's by now (partial), earlier (repeated), or it is not the open answer of this consumer (unknown).
      schema: { type: string, enum: [committed, partial, repeated, unknown] }
    TopicID:
      description: The id of the topic, which changes when the topic is re-created.
      schema: { type: string, format: uuid }
    Damaged:
      description: >-
        Records that were skipped because the disk does not hold them any more, `topic/partition:from-to`, `to`
        excluded. Repeatable.
      schema: { type: string }
    NoStore:
      schema: { type: string, const: no-store }

  responses:
    Registered:
      description: Registered.
      headers:
        Skein-Ack-Mode:
          description: Confirms the ack mode. Brokers that predate `ackMode` omit it.
          schema: { $ref: "#/components/schemas/AckMode" }
      content:
        text/html:
          schema: { type: string, enum: [OK, Already registered] }
    BadRequest:
      description: Something is wrong with the request; the detail names it and what is allowed. Nothing was done.
      content:
        application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
    NotFound:
      description: There is no such topic or group. Nothing was done.
      content:
        application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
    Timeout:
      description: The body did not arrive in time. Nothing was done.
      content:
        application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
    NotRegistered:
      description: The consumer is not registered, or not any more.
      content:
        application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
    TooLarge:
      description: The body or a record in it is above its limit, which the detail names. Nothing was done.
      content:
        application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
    UnsupportedEncoding:
      description: The Content-Encoding is none of gzip, zstd and identity. Nothing was done.
      headers:
        Accept-Encoding:
          schema: { type: string }
      content:
        application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
    Misdirected:
      description: No leader is known here. Nothing was done; ask another broker.
      content:
        application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
    Busy:
      description: A bound of memory or number is reached. Nothing was done; try again.
      headers:
        Retry-After: { $ref: "#/components/headers/RetryAfter" }
        Skein-Reason: { $ref: "#/components/headers/Reason" }
      content:
        application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
    Internal:
      description: A fault of the broker, which is in its log.
      content:
        application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
    Unavailable:
      description: It cannot be done at the moment, for instance while the broker stops. Nothing was done; try again.
      headers:
        Retry-After: { $ref: "#/components/headers/RetryAfter" }
        Skein-Reason: { $ref: "#/components/headers/Reason" }
      content:
        application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
    Unknown:
      description: It may or may not be done. Repeat it; records with the same Idempotency-Key.
      content:
        application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }
    DiskFull:
      description: The disk is below its reserve. Nothing was done; try again when there is room.
      headers:
        Retry-After: { $ref: "#/components/headers/RetryAfter" }
        Skein-Reason: { $ref: "#/components/headers/Reason" }
      content:
        application/problem+json: { schema: { $ref: "#/components/schemas/Problem" } }

  schemas:
    Problem:
      description: RFC 9457.
      type: object
      required: [type, title, status, detail]
      properties:
        type: { type: string, const: about:blank }
        title: { type: string }
        status: { type: integer, minimum: 400, maximum: 599 }
        detail: { type: string, description: What was wrong and what is allowed. For people. }
        hint: { type: string, description: The cause and the remedy of an error whose detail is a fixed string. }
    Offset: { type: integer, format: int64, minimum: 0 }
    Token:
      description: A position on the ring, -2^63 to 2^63-1. A string, since not every JSON reader holds it as a number.
      type: string
      pattern: "^-?[0-9]{1,19}$"
    Time: { type: string, format: date-time }
    UUID: { type: string, format: uuid }
    OffsetRange:
      description: The offsets from `from` up to, not with, `to`.
      type: object
      required: [from, to]
      properties:
        from: { $ref: "#/components/schemas/Offset" }
        to: { $ref: "#/components/schemas/Offset" }
      additionalProperties: false

    Receipt:
      description: Where a record is.
      type: object
      required: [topic, partition, offset, generation, timestamp]
      properties:
        topic: { type: string }
        partition: { type: integer, minimum: 0 }
        offset: { $ref: "#/components/schemas/Offset" }
        generation: { type: integer, minimum: 1, description: Version of the generation it was written in. }
        timestamp: { type: integer, format: int64, description: "Of the record, ms since the epoch." }
      additionalProperties: false

    BatchReceipt:
      description: Where a stored batch is.
      type: object
      required: [topic, partition, offset, records, generation, duplicate]
      properties:
        topic: { type: string }
        partition: { type: integer, minimum: 0 }
        offset: { $ref: "#/components/schemas/Offset" }
        records: { type: integer, minimum: 1, description: How many lie there from that offset on. }
        generation: { type: integer, minimum: 1, description: Version of the generation it was written in. }
        duplicate: { type: boolean, description: It was stored before. }
      additionalProperties: false

    Bytes:
      description: Text, or bytes that are not UTF-8.
      anyOf:
        - type: string
        - type: "null"
        - type: object
          required: [$base64]
          properties:
            $base64: { type: string, contentEncoding: base64 }
          additionalProperties: false
    RecordInput:
      description: |
        One record of application/vnd.skein.records+json. The value is any JSON, which is stored as its text, or
        {"$text": "..."} (these characters), {"$base64": "..."} (these bytes), or null (no value). The fields that polls,
        reads and streams add, such as topic, partition and offset, are ignored. Any other field is an error.
      type: object
      required: [value]
      properties:
        key: { $ref: "#/components/schemas/BytesInput" }
        value: true
        text: { type: boolean, description: Store a string value without its quotes. }
        headers:
          anyOf:
            - type: object
              additionalProperties: { $ref: "#/components/schemas/BytesInput" }
            - type: array
              items:
                anyOf:
                  - $ref: "#/components/schemas/HeaderPair"
                  - type: object
                    properties: { key: { type: string }, value: { $ref: "#/components/schemas/BytesInput" } }
        timestamp: { type: [integer, string], description: Milliseconds since the epoch or RFC 3339. }
    BytesInput:
      description: Numbers and booleans are stored as written.
      anyOf: [{ $ref: "#/components/schemas/Bytes" }, { type: [number, boolean] }]
    HeaderPair:
      type: array
      minItems: 2
      maxItems: 2
      items: { $ref: "#/components/schemas/Bytes" }
    Record:
      description: |
        A record. A value that is valid JSON is shown as JSON, other text as a string with "text": true beside it,
        other bytes, and the JSON text null, as {"$base64": "..."}. null is a record without a value.
      type: object
      required: [offset, timestamp, key, headers, value]
      properties:
        offset: { $ref: "#/components/schemas/Offset" }
        timestamp: { type: integer, format: int64, description: ms since the epoch }
        key: { $ref: "#/components/schemas/Bytes" }
        headers:
          type: array
          items: { $ref: "#/components/schemas/HeaderPair" }
        value: true
        text: { const: true, description: The value is a text that is no JSON. }
      additionalProperties: false
    PlainChunk:
      description: >-
        Values of records that follow one another. A value that is no JSON is a string or {"$base64": "..."}.
      type: object
      required: [topic, token, rangeIndex, version, startOffset, values]
      properties:
        topic: { type: string }
        token: { $ref: "#/components/schemas/Token" }
        rangeIndex: { const: 0 }
        version: { type: integer, minimum: 1 }
        startOffset: { type: string, pattern: "^[0-9]+$", description: Offset of the first value. }
        values: { type: array, minItems: 1 }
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
        deliveries: { type: integer, minimum: 2, description: "How often the record was delivered by now, this time included; left out for the first time." }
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
        group: { type: string, description: Default `default`. }
        topics:
          type: array
          minItems: 1
          items: { type: string }
        onNewGroup:
          oneOf:
            - { $ref: "#/components/schemas/StartPolicy" }
            - { type: integer, enum: [0, 1], description: "0 latest, 1 earliest." }
        ackMode: { $ref: "#/components/schemas/AckMode" }
      description: "`consumerId`, `groupId` and `from` are aliases of `id`, `group` and `onNewGroup`."
    StartPolicy: { type: string, enum: [latest, earliest, startFromLatest, startFromEarliest] }
    AckMode:
      description: >-
        In explicit mode, only a request that names a poll id or offsets commits. A poll without `ack` redelivers, a
        goodbye without `ack` commits nothing, and a commit or nack that names nothing gets 400. In implicit mode, a
        request without `ack` acknowledges the last response, which can skip records behind a proxy. A consumer must
        leave its group before it can return to implicit mode. Explicit mode requires feature level 2.
      type: string
      enum: [implicit, explicit]
      default: implicit
    PartialCommit:
      type: object
      minProperties: 1
      properties:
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
                description: Everything before it is consumed.
        records:
          description: >-
            Records that came again, in the answer that is committed. With this member, which may be empty, they are the only ones of
            their kind that are committed; `positions` says nothing of such.
          type: array
          items:
            type: object
            required: [topic, partition, offset]
            properties:
              topic: { type: string }
              partition: { type: integer, minimum: 0 }
              offset: { type: integer, format: int64, minimum: 0, description: Of the record. }

    TopicConfig:
      description: Settings of a topic. What is left out has the broker's default.
      type: object
      properties:
        retentionMs:
          type: integer
          format: int64
          minimum: -1
          not: { const: 0 }
          description: Records go when they were appended longer ago; -1 keeps them.
        retentionBytes:
          type: integer
          format: int64
          minimum: -1
          not: { const: 0 }
          description: Bytes kept of each partition; -1 is no bound.
        maxRecordBytes:
          type: integer
          minimum: 1
          description: Largest record, key and headers included.
        segmentBytes:
          type: integer
          format: int64
          minimum: 65536
          maximum: 1099511627776
          description: A new file is begun at this size.
        segmentMs:
          type: integer
          format: int64
          minimum: 1000
          description: And after this time.
      additionalProperties: false
    TopicPatch:
      description: Settings to apply. null is the broker's default. Strings take units ("7d", "1Gi") or "unlimited".
      type: object
      properties:
        retentionMs: { type: [integer, string, "null"], format: int64, minimum: -1 }
        retentionBytes: { type: [integer, string, "null"], format: int64, minimum: -1 }
        maxRecordBytes: { type: [integer, string, "null"], minimum: 1 }
        segmentBytes: { type: [integer, string, "null"], format: int64, minimum: 65536 }
        segmentMs: { type: [integer, string, "null"], format: int64, minimum: 1000 }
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
          description: 1, or 3 times a power of two. Default 4 for each broker of the smallest 3·2^k. Never changes.
        config: { $ref: "#/components/schemas/TopicPatch" }
      additionalProperties: false
    Topic:
      type: object
      required: [name, id, partitions, config, state, created, updated, effectiveConfig]
      properties:
        name: { type: string }
        id: { $ref: "#/components/schemas/UUID" }
        partitions: { type: integer, minimum: 1 }
        config: { $ref: "#/components/schemas/TopicConfig" }
        state: { type: string, enum: [active, deleted] }
        created: { $ref: "#/components/schemas/Time" }
        updated: { $ref: "#/components/schemas/Time" }
        effectiveConfig:
          description: The settings that hold, defaults included.
          allOf:
            - $ref: "#/components/schemas/TopicConfig"
            - required: [retentionMs, retentionBytes, maxRecordBytes, segmentBytes, segmentMs]
        logs:
          description: The partitions; only where one topic is asked for.
          type: array
          items: { $ref: "#/components/schemas/Log" }
      additionalProperties: false
    Log:
      description: A partition of a topic. Its records have the offsets from start up to, not with, end.
      type: object
      required: [partition, token, leader, generation, start, end, highWatermark, bytes, segments]
      properties:
        partition: { type: integer, minimum: 0 }
        token: { $ref: "#/components/schemas/Token" }
        leader: { type: [integer, "null"], minimum: 0, description: Ordinal; null when none is known. }
        generation: { type: [integer, "null"], minimum: 1 }
        start: { $ref: "#/components/schemas/Offset" }
        end: { $ref: "#/components/schemas/Offset" }
        highWatermark: { $ref: "#/components/schemas/Offset", description: Readers see what lies below. }
        bytes: { type: integer, format: int64, minimum: 0 }
        segments: { type: integer, minimum: 0 }
        oldest: { $ref: "#/components/schemas/Time" }
        newest: { $ref: "#/components/schemas/Time" }
        damaged:
          description: Records that the disk does not hold any more.
          type: array
          items: { $ref: "#/components/schemas/OffsetRange" }
      additionalProperties: false

    GroupSummary:
      type: object
      required: [name, members, topics, lag]
      properties:
        name: { type: string }
        members: { type: integer, minimum: 0, description: Live ones. }
        topics: { type: [array, "null"], items: { type: string } }
        lag: { type: integer, format: int64, minimum: 0, description: Records not consumed yet. }
      additionalProperties: false
    GroupDetail:
      type: object
      required: [name, epoch, members, partitions]
      properties:
        name: { type: string }
        epoch: { type: integer, minimum: 0, description: Grows when members come and go. }
        members:
          type: array
          items: { $ref: "#/components/schemas/GroupMember" }
        partitions:
          type: array
          items: { $ref: "#/components/schemas/GroupPartition" }
      additionalProperties: false
    GroupLag:
      type: object
      required: [cluster, group, status, complete, lag, bytes, seconds, members, partitions]
      properties:
        cluster: { type: string }
        group: { type: string }
        status: { type: string, enum: [OK, WARN, ERR] }
        cause: { type: string, description: "Why it is not OK, and who is concerned." }
        complete: { type: number, minimum: 0, maximum: 1, description: Share of partitions with a full window of commits. }
        lag: { type: integer, minimum: 0, description: Records that wait. }
        bytes: { type: integer, minimum: 0, description: What they take on disk. }
        seconds: { type: number, minimum: 0, description: Age of the oldest of them. }
        members: { type: integer, minimum: 0, description: That have partitions. }
        desiredConsumers: { type: integer, minimum: 1, description: Members that would keep up at the pace of the present ones. Left out when that is not known. }
        partitions: { type: array, items: { $ref: "#/components/schemas/PartitionLag" } }
      additionalProperties: false
    PartitionLag:
      type: object
      required: [topic, partition, status, complete, logStart, logEnd, lag, bytes, seconds, lost, retention, window]
      properties:
        topic: { type: string }
        partition: { type: integer, minimum: 0 }
        status: { type: string, enum: [OK, WARN, STOP, STALL, REWIND] }
        cause: { type: string }
        complete: { type: number, minimum: 0, maximum: 1, description: Share of the window that has commits. }
        owner: { type: string, description: Host of the member that reads it. }
        clientId: { type: string }
        member: { type: string }
        logStart: { type: integer, minimum: 0 }
        logEnd: { type: integer, minimum: 0 }
        lag: { type: integer, minimum: 0 }
        bytes: { type: integer, minimum: 0 }
        seconds: { type: number, minimum: 0 }
        method: { type: string, enum: [exact, estimated, at-least], description: How seconds is known. }
        lost: { type: integer, minimum: 0, description: Records that were deleted before the group read them. }
        retention: { type: number, minimum: 0, maximum: 1, description: Share of the stored records that waits. Near 1 they may be deleted unread. }
        window:
          type: array
          description: The last commits, oldest first. Times are in milliseconds since the epoch; a lag of -1 is not known.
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
        status: { type: string, enum: [NOTFOUND, OK, WARN, ERR] }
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
        partitions: { type: integer, minimum: 0, description: How many it is given. }
      additionalProperties: false
    GroupPartition:
      type: object
      required: [topic, partition, token, committed, start, end, lag, retries, owner, updated]
      properties:
        topic: { type: string }
        partition: { type: integer, minimum: 0 }
        token: { $ref: "#/components/schemas/Token" }
        committed:
          description: First offset not consumed; null when the group has no position here.
          type: [integer, "null"]
          minimum: 0
        start: { $ref: "#/components/schemas/Offset" }
        end: { $ref: "#/components/schemas/Offset" }
        lag: { type: integer, format: int64, minimum: 0 }
        retries: { type: integer, minimum: 0, description: Records that wait to be delivered again. }
        stuckDeadLetters: { type: integer, minimum: 1, description: Dead letters that could not be written yet. They are included in retries. }
        deadLetterError: { type: string, description: Why the last attempt to write a stuck dead letter failed. }
        owner: { type: string, description: Member that is given this partition; empty when none is. }
        updated:
          description: When the position was stored.
          type: [string, "null"]
          format: date-time
      additionalProperties: false
    Nack:
      type: object
      properties:
        ack: { type: string, description: Id of the answer; the last one when it is left out. }
        records:
          description: All of the answer when it is left out.
          type: array
          items:
            type: object
            required: [topic, partition, offset]
            properties:
              topic: { type: string }
              partition: { type: integer, minimum: 0 }
              offset: { $ref: "#/components/schemas/Offset" }
              delay: { type: string, description: Of this record. }
              reason: { type: string, description: Of this record., maxLength: 1024 }
        delay: { type: string, description: "Until it is delivered again (`5s`, or milliseconds), up to 168h; what the settings of the group say when it is left out." }
        reason: { type: string, description: A dead letter has the last one., maxLength: 1024 }
    GroupSettings:
      type: object
      required: [maxDeliveries, retryDelay, retryDelayMax, deadLetterTopic, countTimeouts]
      properties:
        maxDeliveries: { type: integer, minimum: 0, maximum: 1000, description: A record that was refused so often becomes a dead letter; 0 is never. }
        retryDelay: { type: string, description: Before the second delivery; it doubles with each further one. }
        retryDelayMax: { type: string, description: The longest delay. }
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
        countTimeouts: { type: [boolean, "null"], description: Enabling it requires cluster feature level 2. }
      additionalProperties: false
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
        partition: { type: integer, minimum: 0, description: Default all. }
        to: { type: string, enum: [earliest, latest, offset, shift, time] }
        offset: { $ref: "#/components/schemas/Offset", description: Goes with "to" as "offset". }
        time: { type: string, description: 'Goes with "to" as "time": RFC 3339, a date (UTC), or ms since the epoch.' }
        force: { type: boolean, description: Seek even if the group has live members. }
        shift: { type: integer, description: 'With "to":"shift", the number of records to move each committed offset by. Negative values rewind. Not idempotent.' }
        dryRun: { type: boolean, description: Report the changes without making them. Allowed while members are live. }
      additionalProperties: false
    PositionChange:
      type: object
      required: [topic, partition, from, to]
      properties:
        topic: { type: string }
        partition: { type: integer, minimum: 0 }
        from: { type: [integer, "null"], minimum: 0 }
        to: { $ref: "#/components/schemas/Offset" }
        requested: { type: integer, description: "The target, if it was outside the log and had to be clamped. The response then has a Skein-Warning header." }
      additionalProperties: false

    Brokers:
      description: docs/wire.md, section 2.1.
      type: object
      required: [length, names, producerPort, producerBinaryPort, consumerPort, clientPort, ordinals, self]
      properties:
        length: { type: integer, minimum: 1 }
        names: { type: array, minItems: 1, items: { type: string }, description: In ring order. }
        baseName: { type: string }
        serviceName: { type: string }
        producerPort: { type: integer, minimum: 1 }
        producerBinaryPort: { type: integer, minimum: 1 }
        consumerPort: { type: integer, minimum: 1 }
        clientPort: { type: integer, minimum: 1 }
        ordinals: { type: array, minItems: 1, items: { type: integer, minimum: 0 }, description: Those of names. }
        self: { type: integer, minimum: 0, description: Ordinal of the broker that answers. }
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
        waits:
          description: For whom the cluster waits before it begins, for people. Absent once it has begun; before, clusterId is zero.
          type: string
        brokers:
          type: array
          items: { $ref: "#/components/schemas/Broker" }
        ranges:
          description: The ranges of the ring, by start, each as the broker tells it that knows it best.
          type: array
          items: { $ref: "#/components/schemas/Range" }
        generations:
          description: The latest 100 that this broker knows, oldest first.
          type: array
          items: { $ref: "#/components/schemas/Generation" }
        storage: { $ref: "#/components/schemas/Storage" }
        featureLevels: { $ref: "#/components/schemas/FeatureLevels" }
      additionalProperties: false
    FeatureLevels:
      type: object
      required: [active, required, supported]
      properties:
        active: { type: integer, description: Features up to this level may be used. }
        required: { type: integer, description: Releases below this level are locked out. }
        supported: { type: integer, description: The highest level of the running release. }
      additionalProperties: false
    Broker:
      description: What is not known of another broker is left out.
      type: object
      required: [ordinal, host, ready, reasons]
      properties:
        ordinal: { type: integer, minimum: 0 }
        host: { type: string }
        ready: { type: boolean }
        reasons: { type: array, items: { type: string } }
        stopRequested: { type: boolean, description: The broker has received a stop signal. It stays ready while it postpones its shutdown. }
        leaving: { type: boolean, description: "It is no part of the cluster any more, and hands over what it has. `reasons` tell what it waits for." }
        troubles: { type: array, items: { $ref: "#/components/schemas/Trouble" }, description: "What somebody should see to, also where it is ready. Absent when there is nothing." }
        version: { type: string }
        disk: { $ref: "#/components/schemas/UUID" }
        run: { $ref: "#/components/schemas/UUID" }
        started: { $ref: "#/components/schemas/Time" }
        ports:
          type: object
          required: [client, producer, consumer, metrics, producerBinary]
          additionalProperties: { type: integer, minimum: 0 }
      additionalProperties: false
    Trouble:
      type: object
      required: [what, do]
      properties:
        what: { type: string }
        do: { type: string }
        peer: { type: integer, minimum: 0, description: The broker that it has to do with. }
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
      description: What a broker tells of itself, and the ranges as it knows them.
      type: object
      required: [ordinal, host, ready, reasons, version, disk, run, started, ports, ranges, clusterId, size, epoch]
      properties:
        ordinal: { type: integer, minimum: 0 }
        host: { type: string }
        ready: { type: boolean }
        reasons: { type: array, items: { type: string } }
        troubles: { type: array, items: { $ref: "#/components/schemas/Trouble" }, description: "What somebody should see to, also where it is ready. Absent when there is nothing." }
        version: { type: string }
        disk: { $ref: "#/components/schemas/UUID" }
        run: { $ref: "#/components/schemas/UUID" }
        started: { $ref: "#/components/schemas/Time" }
        ports: { type: object, additionalProperties: { type: integer, minimum: 0 } }
        ranges: { type: array, items: { $ref: "#/components/schemas/Range" } }
        clusterId: { $ref: "#/components/schemas/UUID" }
        size: { type: integer, minimum: 1 }
        epoch: { type: integer, minimum: 0 }
        stopRequested: { type: boolean, description: The broker has received a stop signal. It stays ready while it postpones its shutdown. }
        drainRate: { type: integer, format: int64, description: Bytes per second that this broker fetches while another is decommissioning. }
        drainTimeoutMs: { type: integer, format: int64, description: How long this broker keeps running to drain after its removal. }
      additionalProperties: false
    Holding:
      description: What a broker holds of a log.
      type: object
      required: [log, name, partitions, start, end, highWatermark, bytes, lacks]
      properties:
        log:
          type: object
          required: [topic, partition]
          properties:
            topic: { $ref: "#/components/schemas/UUID" }
            partition: { type: integer, minimum: 0 }
        name: { type: string, description: Of the topic. }
        positions: { type: boolean, description: It is the log of the positions of the groups of that topic. }
        partitions: { type: integer, minimum: 1 }
        start: { type: integer, format: int64, minimum: 0 }
        end: { type: integer, format: int64, minimum: 0 }
        highWatermark: { type: integer, format: int64, minimum: 0 }
        bytes: { type: integer, format: int64, minimum: 0 }
        lacks: { type: integer, format: int64, minimum: 0, description: "Records from start to end that are not on this disk, or damaged." }
      additionalProperties: false
    Sum:
      type: object
      required: [from, to, records, bytes, sum, lacks]
      properties:
        from: { type: integer, format: int64, minimum: 0, description: "As asked, or the start of the log where that is higher." }
        to: { type: integer, format: int64, minimum: 0, description: How far it was read. }
        records: { type: integer, format: int64, minimum: 0 }
        bytes: { type: integer, format: int64, minimum: 0 }
        sum: { type: string, description: Of the records that are there; a whole number of 64 bits. }
        lacks: { type: array, items: { $ref: "#/components/schemas/OffsetRange" }, description: "What is not there, or damaged." }
      additionalProperties: false
    Generation:
      description: One tenure of a range of the ring.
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
        timestamp: { type: integer, format: int64, description: "When it was decided, ms since the epoch." }
        status: { type: integer, enum: [0, 1, 2], description: "0 proposed, 1 accepted, 2 committed." }
        reason: { type: string, description: "genesis, restart, failover, ..." }
    Range:
      description: A range of the ring, who leads it, and how its replicas stand.
      type: object
      required: [generation, state, replicas]
      properties:
        generation: { $ref: "#/components/schemas/Generation" }
        state:
          type: string
          enum: [open, between, waiting]
          description: "open: its leader takes writes. between: a new leader is being decided, writes are held. waiting: nobody can lead it now."
        waits: { type: string, description: For whom or what it waits. }
        replicas:
          description: As the leader sees them; empty when it did not answer.
          type: array
          items:
            type: object
            required: [ordinal, disk, role, connected, inStep, lagRecords, lagBytes, missing]
            properties:
              ordinal: { type: integer, minimum: 0 }
              disk: { $ref: "#/components/schemas/UUID" }
              role: { type: string, enum: [leader, follower] }
              connected: { type: boolean }
              inStep: { type: boolean, description: It gets records as they are written and lacks none of this generation. }
              lagRecords: { type: integer, format: int64, minimum: 0 }
              lagBytes: { type: integer, format: int64, minimum: 0 }
              missing: { type: integer, format: int64, minimum: 0, description: Records of earlier generations that it still has to fetch. }
              lastHeard: { $ref: "#/components/schemas/Time" }
            additionalProperties: false
      additionalProperties: false
    Storage:
      description: The disk of the broker that answers. Sizes in bytes.
      type: object
      required: [dir, bytes, total, free, reserve, full, flush]
      properties:
        dir: { type: string }
        bytes: { type: integer, format: int64, minimum: 0, description: Of all segments. }
        total: { type: integer, format: int64, minimum: 0 }
        free: { type: integer, format: int64, minimum: 0 }
        reserve: { type: integer, format: int64, minimum: 0, description: "Of what is free, kept back from produce." }
        full: { type: boolean, description: Produce is refused. }
        flush: { type: string, enum: [always, interval] }
      additionalProperties: false
