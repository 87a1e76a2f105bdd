// Package txnsim simulates Kafka transactions from a seed. It runs the real state machines of the
// coordinator, the partition leaders and the group coordinator over modeled logs and a network that
// delays, repeats and loses messages. Failovers keep any prefix of an unfinished write.
//
//	go test ./test/sim/txnsim -seeds 10000   # fresh seeds
//	go test ./test/sim/txnsim -seed 17 -v    # one seed, with its trace
package txnsim
