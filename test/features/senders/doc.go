// Package senders tests how a broker treats senders that are not Skein's libraries: slow ones on every
// port, bursts, and those that ignore the warnings in its responses. The brokers run in virtual time.
package senders
