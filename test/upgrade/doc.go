// Package upgrade tests that programs and data of earlier releases keep working.
//
// TestFixtures opens one stored data directory per format version and needs only Go. The other
// tests build the releases from Git history and need the cluster build tag:
//
//	go test -tags cluster ./test/upgrade
package upgrade
