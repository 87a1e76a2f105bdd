// Package keyorder checks that groups and queues get each key's records in order after a topic has
// grown (T9), on brokers in virtual time.
//
//	go test -tags integration ./test/features/keyorder                                the scenarios and one seed
//	go test -tags integration ./test/features/keyorder -run Random -seeds 20 -seed 7  further seeds
package keyorder
