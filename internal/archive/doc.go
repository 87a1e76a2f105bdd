// Package archive copies logs to an object store, and reads back the records that have left the
// brokers' disks (docs/internals/design.md, A1-A10).
//
// An object holds a range of offsets, not a segment file, because replicas roll their segments
// independently. The store's listing is the only manifest. Committed batches are the same on every
// replica, so any leader's upload is valid, and uploads need neither fencing nor a commit step.
package archive
