// Package truth checks that no status is wrong, whatever state the cluster is in.
//
// The test creates groups, topics and a queue whose state it knows, and then changes none of it. It
// reads every status route at every broker while brokers fail and return. Each response must be
// right, or say that it is incomplete. Once the cluster has healed, each must be right and complete.
package truth
