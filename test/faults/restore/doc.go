// Package restore tests "broker restore" with real processes: after the loss of a whole cluster, after
// the deletion of a topic, and after an interruption. It needs the build tag kafka, SeaweedFS, kcat,
// a JDK, Maven and a full Git clone.
package restore
