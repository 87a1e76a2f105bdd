package deadletter

import (
	"strings"
	"testing"
	"unicode/utf8"
)

const chainedTraceback = `Traceback (most recent call last):
  File "a.py", line 3, in run
    send(user)
OSError: [Errno 111] refused

During handling of the above exception, another exception occurred:

Traceback (most recent call last):
  File "a.py", line 5, in run
mail.Bounce: user 17 is unknown
and a second line`

var errorGroups = map[string]string{
	"":                                   "(no error given)",
	" \n":                                "(no error given)",
	"order 17: status 503 after 2.5s":    "order *: status 503 after *",
	"HTTP 404":                           "HTTP 404",
	"exit status 3: last":                "exit status 3: last",
	"error 1234567":                      "error *",
	"KeyError: 'email'":                  "KeyError: 'email'",
	"S3Error: no such key img_17.png":    "S3Error: no such key *.png",
	"no customer cus_Nx81Ab2":            "no customer *",
	"cannot mail ann.lee+a@example.com.": "cannot mail *.",
	"lock 8e70f84b-abcd-4a01-b5c7-506df5bd3995 is held":    "lock * is held",
	"dial tcp 10.0.0.7:5432: refused":                      "dial tcp *: refused",
	"expired at 2026-03-01T09:00:00.5+01:00":               "expired at *",
	"订单17不存在":                                              "订单*不存在",
	"TypeError: x is undefined\r\n    at run (a.js:3:7)":   "TypeError: x is undefined",
	chainedTraceback:                                       "mail.Bounce: user * is unknown",
	"Traceback (most recent call last):\n  File \"a.py\",": "Traceback (most recent call last):",
	strings.Repeat("word ", 100):                           strings.TrimSpace(strings.Repeat("word ", 40)),
	strings.Repeat("x", 300):                               strings.Repeat("x", 200),
}

func TestErrorGroup(t *testing.T) {
	for reason, want := range errorGroups {
		if got := ErrorGroup(reason); got != want {
			t.Errorf("the group of %q is %q, want %q", reason, got, want)
		}
	}
}

// Users select a group by its name, which goes through ErrorGroup again.
func FuzzErrorGroupSelectsItself(f *testing.F) {
	for reason := range errorGroups {
		f.Add(reason)
	}
	f.Fuzz(func(t *testing.T, reason string) {
		group := ErrorGroup(strings.ToValidUTF8(reason, "?"))
		if again := ErrorGroup(group); again != group || len(group) > maxGroupBytes || !utf8.ValidString(group) {
			t.Errorf("the group of %q is %q, whose group is %q", reason, group, again)
		}
	})
}
