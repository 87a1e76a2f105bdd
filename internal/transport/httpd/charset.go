package httpd

import (
	"bytes"
	"io"
	"mime"
	"strings"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// lowestMarkByte is the lowest first byte of a byte order mark.
const lowestMarkByte = 0xef

// Transcoder returns a reader that converts a text body to UTF-8 without a byte order mark, as a
// browser does: a mark decides, and otherwise the charset parameter of contentType. It returns nil
// for a body that plainly needs no conversion, which saves most requests a copy.
func Transcoder(body []byte, contentType string) io.Reader {
	charset := charsetOf(contentType)
	if len(body) == 0 || (charset == encoding.Nop && body[0] < lowestMarkByte) {
		return nil
	}
	return transform.NewReader(bytes.NewReader(body), unicode.BOMOverride(charset.NewDecoder()))
}

// charsetOf returns encoding.Nop if the charset is absent, unknown or UTF-8. The decoder of UTF-8 would
// destroy invalid bytes, and that of encoding.Replacement the whole body.
func charsetOf(contentType string) encoding.Encoding {
	if !strings.Contains(contentType, ";") {
		return encoding.Nop
	}
	_, params, _ := mime.ParseMediaType(contentType) // a malformed parameter declares nothing
	charset, err := htmlindex.Get(params["charset"])
	if err != nil || charset == unicode.UTF8 || charset == encoding.Replacement {
		return encoding.Nop
	}
	return charset
}
