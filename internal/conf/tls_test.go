package conf

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

func TestIncompleteTLSSettings(t *testing.T) {
	for args, want := range map[string]string{
		"--tls-cert-file=c":                            "requires tls-key-file",
		"--tls-client-ca-file=c":                       "requires tls-cert-file",
		"--tls-mode=required":                          "requires tls-cert-file",
		"--peer-tls-mode=required":                     "requires peer-tls-cert-file",
		"--peer-tls-cert-file=c --peer-tls-key-file=k": "requires peer-tls-ca-file",
		"--peer-tls-name=":                             "a DNS name",
		"--peer-tls-name=*.example":                    "a DNS name",
	} {
		flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
		RegisterFlags(flags)
		if err := flags.Parse(strings.Fields(args)); err != nil {
			t.Fatal(err)
		}
		if _, err := Load(flags, nil); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: error %v, want %q", args, err, want)
		}
	}
}
