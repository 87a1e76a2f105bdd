// Package data stores a broker's logs on one disk (docs/internals/storage.md). Callers decide
// who may append, and which topics exist. The store guarantees:
//
//   - An acknowledged batch survives SIGKILL and, with FlushAlways, a power loss (P5).
//   - A batch is served only if its checksum, offset, length and version are valid. Damage is reported
//     by offset range, and the rest is served. Only Locate leaves these checks to the client.
//   - Gaps are recorded, never guessed (P2). A log is not truncated below its high watermark
//     (P4), and consumers see nothing above it.
//   - After a failed write or sync, a log rejects appends until it is repaired.
//   - An idle log costs a few hundred bytes of memory and no open file.
//
// Store states the lock order, and coordinates parts whose fields show what they can touch: committer,
// checkpointer, recovery, repairer, truncator, filler, retention and compactor. A log holds one
// partition's state, and a view reads it. Each step is an ordinary call, which Run merely schedules,
// so a simulator can drive the store on package memfs.
//
// The subpackages own the formats. A torn write is detected in journal/scan.go (journal records) and
// segment/scanner.go (batches); recovery_torn.go decides what to keep. A new kind of segment needs a
// name and a way to open it as a vfs.File in segment/dir.go, any state of its own in
// segment/segment.go, and discovery in log_load.go. All other code lists, measures and reads
// segments only through segment.Dir.
package data
