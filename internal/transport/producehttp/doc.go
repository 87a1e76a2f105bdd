// Package producehttp serves the HTTP produce API. It parses requests, passes them to a
// core.Appender and encodes the responses.
//
// Handler serves any request through net/http. FastPath serves the common HTTP/1.1 requests
// directly from the socket, with the same parsing and the same responses.
package producehttp
