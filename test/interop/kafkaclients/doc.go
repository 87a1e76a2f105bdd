// Package kafkaclients runs third-party Kafka clients, their own test suites and the programs in
// examples/ against three brokers. It needs the build tag kafka, curl, kcat, pip and npm, and
// installs pinned client packages under os.UserCacheDir.
package kafkaclients
