package records

import (
	"strings"
	"testing"

	"github.com/skeinmq/skein/client"
)

func TestUnescape(t *testing.T) {
	for text, want := range map[string]string{`a\tb`: "a\tb", `\n\r\0\\`: "\n\r\x00\\", `\x41\xff`: "A\xff", `\x4`: `\x4`, `\q`: `\q`, `\`: `\`, `\xzz`: `\xzz`} {
		if got := unescape(text); got != want {
			t.Errorf("%q becomes %q, want %q", text, got, want)
		}
	}
}

var oneRecord = &client.Record{Topic: "t", Offset: 1, Key: []byte("k"), Value: []byte("1")}

func FuzzParseFormat(f *testing.F) {
	f.Add(`%t %p %o %k %v\n`)
	f.Add(`%`)
	f.Add(`%%\x4`)
	f.Fuzz(func(t *testing.T, format string) {
		form, err := parseFormat(format)
		if err != nil {
			if !strings.Contains(format, "%") && !strings.Contains(err.Error(), "has no placeholder") {
				t.Errorf("%q has no token and is refused: %v", format, err)
			}
			return
		}
		form(nil, oneRecord)
	})
}
