package recordjson

import (
	"bytes"
	"testing"
)

func TestVeryLargeTextIsNoLongerThanBase64(t *testing.T) {
	for c, wantText := range map[byte]bool{0: false, 'x': true} {
		text := bytes.Repeat([]byte{c}, maxEscapedBytes+1)
		value, isText := AppendValue(nil, text, true)
		if isText != wantText || len(value) > len(text)*3/2 || !bytes.Equal(AppendBytes(nil, text), value) {
			t.Errorf("%d times %q: %d bytes, text is %v", len(text), c, len(value), isText)
		}
	}
}
