package httpd

import (
	"bytes"
	"io"
	"mime"
	"strings"
	"unicode/utf8"

	"github.com/skeinmq/skein/internal/base/units"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
)

// Transcoder returns a reader that converts a text body to UTF-8, or nil if the body needs no
// conversion or its encoding is unknown. It recognizes UTF-16 by its byte order mark, and UTF-16
// and Latin-1 by the charset parameter of contentType.
func Transcoder(body []byte, contentType string) io.Reader {
	if bytes.HasPrefix(body, []byte("\xff\xfe")) || bytes.HasPrefix(body, []byte("\xfe\xff")) {
		return units.NewTextReader(bytes.NewReader(body))
	}
	// Some libraries declare ISO-8859-1 whatever they send, so text that is valid UTF-8 stays as it is.
	if !strings.Contains(contentType, ";") || utf8.Valid(body) && bytes.IndexByte(body, 0) < 0 {
		return nil
	}
	_, params, _ := mime.ParseMediaType(contentType)
	switch charset := foldName(params["charset"]); {
	case charset == "utf16be", charset == "utf16" && body[0] == 0:
		return unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM).NewDecoder().Reader(bytes.NewReader(body))
	case charset == "utf16le", charset == "utf16":
		return unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM).NewDecoder().Reader(bytes.NewReader(body))
	case charset == "iso88591", charset == "latin1", charset == "windows1252", charset == "cp1252":
		return charmap.Windows1252.NewDecoder().Reader(bytes.NewReader(body)) // as browsers read all four
	default:
		return nil
	}
}
