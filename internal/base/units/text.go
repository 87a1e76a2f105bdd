package units

import (
	"io"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// NewTextReader returns a reader that drops a leading UTF-8 byte order mark, and converts UTF-16 with
// a byte order mark to UTF-8. All other input passes through unchanged, even if it is not UTF-8. The
// first read waits for three bytes or the end of the input.
func NewTextReader(r io.Reader) io.Reader {
	return transform.NewReader(r, unicode.BOMOverride(transform.Nop))
}

// DecodeText is NewTextReader for text in memory. It returns a copy, at most 1.5 times as long as b.
func DecodeText(b []byte) ([]byte, error) {
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), b)
	return text, err
}
