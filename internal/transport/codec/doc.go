// Package codec implements the encodings of poll, fetch and stream responses as core.Encoding
// values. JSON output is valid whatever bytes the records contain.
package codec
