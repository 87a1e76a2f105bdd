//go:build !linux

package claim

// PlaceOf cannot tell a directory from its copy on this platform.
func PlaceOf(string) string { return "" }
