//go:build !unix

package conf

// FileLimit returns 0: this platform has no limit on open files.
func FileLimit() int64 { return 0 }
