package sqs

import (
	"strings"
	"testing"
)

func TestIsTextExaminesEveryPosition(t *testing.T) {
	cases := map[string]bool{"é": true, "\uFFFD": true, "\U0001F600": true, "\uFFFE": false, "\uFFFF": false}
	for c := range 256 {
		isPrintable := 0x20 <= c && c <= 0x7F
		isWhitespace := c == '\t' || c == '\n' || c == '\r'
		cases[string([]byte{byte(c)})] = isPrintable || isWhitespace
	}
	const length = 25
	for inserted, want := range cases {
		for at := range length + 1 {
			text := strings.Repeat(" ", at) + inserted + strings.Repeat("~", length-at)
			if got := isText([]byte(text)); got != want {
				t.Errorf("isText(%q) = %v, want %v", text, got, want)
			}
		}
	}
}
