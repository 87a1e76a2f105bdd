// Package cluster holds tests with clusters of real broker processes that are killed, paused, cut off, slowed down and
// robbed of their disks while clients write. They take minutes, and need root, ip and nft for network namespaces, so they
// run only with the build tag cluster:
//
//	go test -tags cluster ./test/faults/cluster
//	go test -tags cluster -run Kill -long ./test/faults/cluster     as long as a release deserves
//	go test -tags cluster -run AtLeastOnce/always -long -v -timeout 20m ./test/faults/cluster
//
// After each, every acknowledged record is there once, at the offset of its receipt, and at every broker; the records of a
// key are in order; what was refused is not there (docs/internals/design.md, P1 to P7). Each logs the gaps: for how long no write of
// a range was acknowledged. TestAtLeastOnce does the same to what consumer groups are given (docs/internals/groups.md): see
// harness.Deliveries for what it knows may never be; -records, -chaos and -styles choose how much, how long, and which kinds of
// clients. Randomness comes from one seed, which a failure prints: -seed N runs it again. With
// SKEIN_TEST_LOGS=folder the logs of all brokers stay there.
package cluster
