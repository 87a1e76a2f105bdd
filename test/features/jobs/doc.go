// Package jobs tests work queues on broker processes: progress and accounting against a model, many
// waiting jobs, and retention that waits. It needs the build tag cluster.
package jobs
