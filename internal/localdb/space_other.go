//go:build !linux

package localdb

import "os"

func overwriteInPlace(string) error { return nil }

// allocate cannot take space here.
func allocate(*os.File, int64, bool) (bool, error) { return false, nil }
