package units

import "bytes"

// Compression returns "gzip" or "zstd" if b starts with that format's magic number, and otherwise "".
// Neither can start UTF-8 text.
func Compression(b []byte) string {
	switch {
	case bytes.HasPrefix(b, []byte("\x1f\x8b\x08")):
		return "gzip"
	case bytes.HasPrefix(b, []byte("\x28\xb5\x2f\xfd")):
		return "zstd"
	}
	return ""
}
