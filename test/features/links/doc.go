// Package links tests mirroring, cutover and failover with in-process brokers and a fake Kafka cluster.
package links
