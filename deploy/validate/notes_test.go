package validate

import (
	"strings"
	"testing"
)

func TestNotesDescribeTheSecurity(t *testing.T) {
	const own = "security: {" + existing + "}\n"
	for _, tc := range []struct {
		values               string
		wantTLS, wantWarning bool
	}{
		{"{}", true, false},
		{"security: {enabled: false}", false, true},
		{"security: {enabled: false}\nwebhooks: {secret: hooks}", false, true},
		{"security: {mode: optional, " + existing + "}", true, true},
		{own + "settings: {auth: off}", true, true},
	} {
		in := newInstallation(t)
		in.upgrade(tc.values)
		for text, want := range map[string]bool{
			"https://skein.prod:9250":                   tc.wantTLS,
			"https://127.0.0.1:9250/ui/":                tc.wantTLS,
			"admin.txt":                                 tc.wantTLS,
			"anyone who can reach it":                   tc.wantWarning,
			"exec skein-0 -- /broker consume greetings": true,
		} {
			if strings.Contains(in.notes, text) != want {
				t.Errorf("%s: presence of %q should be %t in:\n%s", tc.values, text, want, in.notes)
			}
		}
	}
}

func TestNotesFollowOtherValues(t *testing.T) {
	for text, want := range map[string]string{
		"ingress: {enabled: true, host: mq.example.com, tlsSecret: mq}": "https://mq.example.com/ui/",
		"settings: {topic-auto-create: false}":                          "/broker topics create greetings",
		"{}":                                                            "/broker produce greetings --broker skein.prod",
	} {
		in := newInstallation(t)
		in.upgrade("security: {" + existing + "}\n" + strings.TrimPrefix(text, "{}"))
		if !strings.Contains(in.notes, want) {
			t.Errorf("%s: want %q in:\n%s", text, want, in.notes)
		}
	}
}
