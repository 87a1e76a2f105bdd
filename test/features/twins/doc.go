// Package twins checks that what must not matter does not.
//
// A seed yields a program, which runs on two clusters in the same virtual time. The first is one
// broker that nothing disturbs. The second also gets changes that no user should notice, such as
// restarts. The results of every operation must agree, and at each quiet point so must all statuses.
// The test knows no expected answer, so it cannot find a fault that both clusters have.
//
//	program_test.go      generates a program from a seed
//	operations_test.go   what a program does to both clusters
//	kafka_test.go        the same, over the Kafka protocol
//	readers_test.go      the consumers and workers that those operations run
//	changes_test.go      what only the second cluster gets
//	settings_test.go     those of its changes that omit or shorten a setting
//	observe_test.go      what is read at a quiet point
//	differences_test.go  what may differ, and why
//	allowances_test.go   what those rules must not excuse
//	shrink_test.go       shortens a program that fails
//	regression_test.go   programs that have failed
//
// These commands run 100 seeds from 5000 on, and replay some steps of one seed:
//
//	go test -tags integration ./test/features/twins -seed 5000 -seeds 100 -shrink=false
//	go test -tags integration ./test/features/twins -seed 5017 -steps 0,1,4,9 -v
package twins
