// Package kafka serves the Kafka protocol. It frames and decodes requests with kmsg, calls the core
// interfaces and encodes their results. A broker's ordinal is its node ID, and a generation's
// version is the leader epoch.
//
// api.go lists the supported requests. conn.go describes ordering and memory accounting.
package kafka
