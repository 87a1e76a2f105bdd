// Package kafkajvm runs Apache Kafka's Java client, tools, Connect and Streams, and the Java
// examples, against three brokers. It needs the build tag kafka, a JDK, Maven and curl.
package kafkajvm
