package httpd

import (
	"net/http"
	"slices"
	"strconv"
	"strings"
)

// WarningHeader reports input that was accepted but probably does not mean what the client
// intended. Its text is for people and may change between releases.
const WarningHeader = "Skein-Warning"

// The limits keep the response headers within the 4 KiB buffer that proxies use by default.
const (
	maxWarnings     = 6
	maxWarningBytes = 400
)

// Warn adds a Skein-Warning header. Call it before the response header is written. Characters
// other than printable ASCII are escaped and long text is truncated. Repeated warnings, and those
// beyond maxWarnings, are dropped.
func Warn(w http.ResponseWriter, text string) {
	var b strings.Builder
	for _, c := range text {
		if b.Len() >= maxWarningBytes {
			b.WriteString("...")
			break
		}
		if c >= ' ' && c <= '~' {
			b.WriteRune(c)
		} else {
			b.WriteString(strings.Trim(strconv.QuoteRuneToASCII(c), "'"))
		}
	}
	h := w.Header()
	if list := h[WarningHeader]; len(list) < maxWarnings && !slices.Contains(list, b.String()) {
		h[WarningHeader] = append(list, b.String())
	}
}
