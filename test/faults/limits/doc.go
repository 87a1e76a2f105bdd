// Package limits fills simulated clusters to the documented limits, and takes them through failovers,
// restores, a recovery and a restart. It needs the build tag faults.
package limits
