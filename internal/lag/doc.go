// Package lag judges whether consumer groups and queues keep up, without a lag threshold.
//
// A [Source] watches one cluster, and reports end offsets, commits, members and deletions to a
// [Sink]. [State] is that sink. It keeps a window of recent commits for each partition that a group
// reads, and a [Trend] for each topic on which the group is behind. State.judge turns them into a
// status: stuck.go has the rule for STOP and STALL, trend.go that for WARN, and strict.go Burrow's.
//
// The subpackages hold the sources and the notifiers. docs/reference/lag.md states what
// a status means, and docs/internals/lag-evaluation.md maps Burrow's names to these.
package lag
