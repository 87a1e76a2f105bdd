// Package delivery checks the consumer delivery contract against three brokers in virtual
// time. The contract is in model_test.go. Each sequence is a seeded series of requests by one
// consumer group, and each request goes to a random broker.
//
//	go test -tags integration ./test/features/delivery                               quick subset
//	go test -tags integration ./test/features/delivery -seeds 5000 -seed 1000000     full run, on fresh seeds
//	go test -tags integration ./test/features/delivery -seed 42 -run /implicit-42$   one seed
//	go test -tags faults ./test/features/delivery -run BrokerKills                   on processes that are killed
//
// A seed fixes the client's choices but not the brokers' timing, so a failure prints its requests.
package delivery
