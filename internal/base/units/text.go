package units

import (
	"bufio"
	"bytes"
	"errors"
	"io"

	"golang.org/x/text/encoding/unicode"
)

// Byte order marks.
const (
	bomUTF8    = "\xef\xbb\xbf"
	bomUTF16LE = "\xff\xfe"
	bomUTF16BE = "\xfe\xff"
	bomUTF32LE = "\xff\xfe\x00\x00"
	bomUTF32BE = "\x00\x00\xfe\xff"
)

var (
	errUTF16 = errors.New("the input is UTF-16 text: convert it to UTF-8")
	errUTF32 = errors.New("the input is UTF-32 text: convert it to UTF-8")
)

// TrimBOM returns a text document without its UTF-8 byte order mark. The result aliases b. UTF-16
// and UTF-32 text is rejected with an error that names the encoding. Do not use it on binary data.
func TrimBOM(b []byte) ([]byte, error) {
	switch {
	case hasPrefix(b, bomUTF32LE), hasPrefix(b, bomUTF32BE):
		return nil, errUTF32
	case hasPrefix(b, bomUTF16LE), hasPrefix(b, bomUTF16BE):
		return nil, errUTF16
	case len(b) >= 4 && (b[0]|b[2] == 0 && b[1] != 0 && b[3] != 0 || b[1]|b[3] == 0 && b[0] != 0 && b[2] != 0):
		return nil, errUTF16 // two ASCII characters, without a byte order mark
	}
	return bytes.TrimPrefix(b, []byte(bomUTF8)), nil
}

// DecodeText is like TrimBOM, but converts UTF-16 with a byte order mark, which Windows PowerShell
// writes, to UTF-8. The converted copy is at most 1.5 times as long as b.
func DecodeText(b []byte) ([]byte, error) {
	if hasPrefix(b, bomUTF16LE) || hasPrefix(b, bomUTF16BE) {
		return io.ReadAll(NewTextReader(bytes.NewReader(b)))
	}
	return TrimBOM(b)
}

func hasPrefix(b []byte, prefix string) bool { return bytes.HasPrefix(b, []byte(prefix)) }

// NewTextReader returns a reader that drops a leading UTF-8 byte order mark, converts UTF-16 with a
// byte order mark to UTF-8, and fails on UTF-32. All other input passes through unchanged.
func NewTextReader(r io.Reader) io.Reader { return &textReader{raw: bufio.NewReader(r)} }

type textReader struct {
	raw     *bufio.Reader
	decoded io.Reader // nil until the first Read
	err     error     // returned once the buffered bytes have been read
}

func (t *textReader) Read(p []byte) (int, error) {
	if t.decoded == nil {
		switch {
		case t.startsWith(bomUTF32LE), t.startsWith(bomUTF32BE):
			return 0, errUTF32
		case t.startsWith(bomUTF16LE), t.startsWith(bomUTF16BE):
			t.decoded = unicode.UTF16(unicode.LittleEndian, unicode.ExpectBOM).NewDecoder().Reader(t.raw)
		case t.startsWith(bomUTF8):
			_, _ = t.raw.Discard(len(bomUTF8)) // the bytes are buffered, so this cannot fail
			fallthrough
		default:
			t.decoded = t.raw
		}
	}
	if t.err != nil && t.raw.Buffered() == 0 {
		return 0, t.err
	}
	return t.decoded.Read(p)
}

// startsWith peeks one byte at a time, so that a short first line on a pipe is not held back.
func (t *textReader) startsWith(prefix string) bool {
	for n := 1; n <= len(prefix); n++ {
		if t.err != nil && t.raw.Buffered() < n {
			return false
		}
		b, err := t.raw.Peek(n)
		if err != nil {
			t.err = err
		}
		if string(b) != prefix[:n] {
			return false
		}
	}
	return true
}
