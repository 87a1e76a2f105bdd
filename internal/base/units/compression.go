package units

// Compression returns "gzip" or "zstd" if b starts with that format's magic number, and otherwise "".
// Neither can start UTF-8 text.
func Compression(b []byte) string {
	switch {
	case hasPrefix(b, "\x1f\x8b\x08"):
		return "gzip"
	case hasPrefix(b, "\x28\xb5\x2f\xfd"):
		return "zstd"
	}
	return ""
}
