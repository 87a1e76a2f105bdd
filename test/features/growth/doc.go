// Package growth tests the writes to a topic that keeps key order while it gets more partitions, in virtual
// time. Package keyorder tests its readers.
package growth
