//go:build !linux

package conf

// RelaxTimers does nothing: only Linux has a timer slack.
func RelaxTimers() {}
