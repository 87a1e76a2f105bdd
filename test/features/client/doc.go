// Package client holds the client library against the brokers' own code: what the one writes the other reads. The library shares
// no code with the broker, so each has its own codec and its own arithmetic of keys.
//
// It also checks that no client operation of any protocol waits for a slow broker without need.
package client
