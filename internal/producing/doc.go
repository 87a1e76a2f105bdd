// Package producing takes records in and gets them stored: docs/design.md, section 6.
//
// The Coalescer gathers the records of all requests into chunks, one open chunk per log, and writes the chunks of all
// logs of a lane in rounds: while one round is being written, the next one fills. There is a lane for each range of the
// ring. Where this broker leads the range a round goes to the Replicator; else its chunks go to the leader in one frame
// and join the round that fills there. A request is answered when the round that holds its records is done; nothing is
// answered as written before that.
//
// Two doors feed it. Producer is the HTTP door (docs/http-api.md); on HTTP/1.1, FastPath serves its plain requests
// without net/http and leaves the rest to it. BinaryServer is the door for the binary protocol of docs/wire.md, section 4.
// The Coalescer also appends the records of internal logs (Append), and takes what other brokers forward (Receive).
//
// Guarantees:
//   - Records of one log that come over one connection, or in requests one after the other, are stored in that order,
//     whichever brokers lead meanwhile.
//   - Requests that do not overlap in time never share a chunk.
//   - A range that cannot be written holds up no other.
//   - Memory is reserved before it is used: bodies and forwarded batches in one pool, the records that they expand to in
//     another (record_list.go). When a pool is full, HTTP requests and forwarded batches are rejected and binary
//     connections are not read.
//   - An answer tells written, not written and unknown apart. While a range is between generations its requests wait, up
//     to the produce timeout.
//   - A forwarded chunk is stored once, however often it is sent: it carries producer id, epoch and sequence, and what is
//     known of those follows the log (F15 of docs/protocol-scenarios.md).
//   - A stored batch of a client (application/vnd.skein.recordbatch) is checked once and stored as it came. With producer id,
//     epoch and sequence of the client it is stored once likewise, within the bounds of CoalescerConfig.Producers.
//   - A request with an idempotency key is stored once however often it is sent, to whichever broker, within the bounds of
//     Idempotency. Only the leader of its partition knows the key; such records are written in the generation of their
//     claim or not at all.
//
// The package leaves to others: where bytes go and when they are on a majority (Replicator), who leads a range (Router),
// how frames reach other brokers (Forwarder), which topics there are (Topics), ports and connections of HTTP (package
// httpd).
package producing
