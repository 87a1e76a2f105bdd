// Package ceiling finds the rate at which three large machines store records, on any machine. It runs
// real brokers in virtual time, with models of their cores, disks and links. Its figures are modelled.
//
//	go test -tags cluster -v ./test/perf/ceiling
//
// Only what the models hold takes time: see machine_test.go. Parsing, compression and TLS take none, so
// a figure is an upper bound that needs enough cores. A run writes a few GB of temporary files.
package ceiling
