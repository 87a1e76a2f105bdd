// Package ingest holds the code that the produce transports share: request metrics, the accept
// loop and the PolarStreams message framing.
package ingest
