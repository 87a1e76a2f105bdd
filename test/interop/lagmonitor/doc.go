// Package lagmonitor holds the lag monitor against a real Apache Kafka, in KRaft mode on loopback (build tag kafka; Java and Maven).
package lagmonitor
