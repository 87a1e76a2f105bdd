// Package fetch reads committed records into responses (fill.go). It bounds the memory of all responses
// (memory_budget.go), keeps catch-up reads from delaying tail reads (Slot), and takes ranges
// that are missing locally from other replicas (reader.go). A read by key skips the records of other
// keys (key_reader.go). The package knows nothing of groups, and the caller supplies the encoding.
package fetch
