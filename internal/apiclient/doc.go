// Package apiclient is the HTTP API client of the command line, links and the lag monitor.
//
// A Client has a list of brokers. By default it fails over to the next one only if the request was
// not sent or is idempotent. Other retries are left to the caller; see Outcome.
//
// Methods that return a json.RawMessage also return the response body, so that commands can print
// fields that this version does not know.
package apiclient
