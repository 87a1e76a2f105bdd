// Package consumehttp is the HTTP transport for consumers. API parses requests, calls package core
// and writes the results. PeerClient sends the same requests to other brokers, so the routes are
// also part of the peer protocol and must stay compatible with the previous release.
package consumehttp
