// Package assign assigns the partitions of a topic to the members of a group. The result is a pure
// function of the member ids, so all brokers agree on it without coordination.
package assign
