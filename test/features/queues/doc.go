// Package queues tests work queues through HTTP and the Go client, on one broker and on three, in
// virtual time.
package queues
