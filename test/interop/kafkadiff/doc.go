// Package kafkadiff sends the same requests to one Apache Kafka broker and one Skein broker, and
// compares the responses. A difference fails the test unless intended.txt lists it with a reason.
//
// It does not compare error texts, broker ids, epochs, the order of lists, batch boundaries, or
// null with empty lists.
//
//	go test -tags kafka ./test/interop/kafkadiff [-run Kafka/SUITE] [-v]
//
// It needs Java and Maven, which fetches Kafka.
package kafkadiff
