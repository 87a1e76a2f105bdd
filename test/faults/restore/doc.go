// Package restore tests "broker restore" with real processes: after the loss of a whole cluster, after
// the deletion of a topic, and after an interruption. It also checks that neither a restore nor any other
// old statement undoes a later decision. It needs the build tag kafka, SeaweedFS, kcat, a JDK, Maven and
// a full Git clone.
package restore
