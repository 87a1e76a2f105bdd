package conf

import (
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

func TestCheckExposure(t *testing.T) {
	const (
		required = "--auth=required --admin-password-file=p "
		peerTLS  = "--peer-tls-cert-file=c --peer-tls-key-file=k --peer-tls-ca-file=a "
		remote   = "--brokers=10.0.0.1,10.0.0.2 "
	)
	for _, tc := range []struct{ args, listed, want string }{
		{args: ""},
		{args: "--bind=::1 --advertise=localhost"},
		{args: "--brokers=127.0.0.1,127.0.0.2"},
		{args: "--brokers-file=f", listed: "127.0.0.1 localhost"},
		{args: "--kafka-port=0 --kafka-advertise={host}:{ordinal+9092} --sqs-url=http://localhost:9250 --proxy-protocol-from=127.0.0.0/8"},
		{args: "--bind=0.0.0.0", want: "bind has 0.0.0.0"},
		{args: remote, want: "the broker list has 10.0.0.1"},
		{args: "--bind=127.0.0.1 --brokers=127.0.0.1,skein-1", want: "the broker list has skein-1"},
		{args: "--brokers-file=f", listed: "127.0.0.1 10.0.0.2", want: "the broker list has 10.0.0.2"},
		{args: "--stateful-set=skein --bind=127.0.0.1", want: "stateful-set"},
		{args: "--advertise=mq.example", want: "advertise has mq.example"},
		{args: "--kafka-port=9092 --kafka-advertise=mq.example", want: "kafka-advertise has mq.example"},
		{args: "--kafka-port=9092 --kafka-external-port=9093 --kafka-external-advertise=10.0.0.1:1", want: "kafka-external-advertise has 10.0.0.1"},
		{args: "--sqs-url=https://sqs.example", want: "sqs-url has sqs.example"},
		{args: "--proxy-protocol-from=127.0.0.1/0", want: "proxy-protocol-from"},
		{args: "--admin-password-file=p", want: "auth is not set, but --admin-password-file is given"},
		{args: "--oidc-issuer=https://id.example --oidc-audience=a", want: "--oidc-issuer is"},
		{args: "--tls-cert-file=c --tls-key-file=k", want: "--tls-cert-file is"},
		{args: "--peer-tls-mode=optional", want: "--peer-tls-mode is"},

		{args: "--auth=off --admin-password-file=p " + remote},
		{args: "--auth=optional --admin-password-file=p " + remote},
		{args: required}, // a single broker has no peer ports
		{args: required + "--brokers=127.0.0.1,127.0.0.2"},
		{args: required + "--brokers-file=f", listed: "127.0.0.1"},
		{args: required + remote + peerTLS},
		{args: required + remote + "--peer-tls-mode=optional"},
		{args: required + remote, want: "peer ports"},
		{args: required + "--stateful-set=skein", want: "peer ports"},
		{args: required + "--brokers=127.0.0.1,127.0.0.2 --bind=::", want: "peer ports"},
		{args: required + "--brokers-file=f", listed: "localhost", want: "peer ports"}, // a name binds all interfaces
	} {
		flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
		RegisterFlags(flags)
		if err := flags.Parse(strings.Fields(tc.args)); err != nil {
			t.Fatal(err)
		}
		s, err := load(flags, nil, host("skein-0", 0))
		if err != nil {
			t.Fatalf("%s: %v", tc.args, err)
		}
		err = s.CheckExposure(append(s.Hosts, strings.Fields(tc.listed)...))
		switch {
		case tc.want == "" && err != nil:
			t.Errorf("%s: %v", tc.args, err)
		case tc.want != "" && (err == nil || !strings.Contains(err.Error(), tc.want)):
			t.Errorf("%s: got %v, want %q", tc.args, err, tc.want)
		}
	}
}

// Brokers compare this value, and one that does not authenticate has always reported "off".
func TestUnsetAuthIsSharedAsOff(t *testing.T) {
	if got := (Settings{}).Shared()["auth"]; got != AuthOff {
		t.Errorf("got %q", got)
	}
}
