package command

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/certs"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/spf13/pflag"
)

// Variables returns the environment variables of the client commands and of the programs around them.
func Variables() []string {
	names := []string{
		"SKEIN_CONTEXT", "SKEIN_CONTEXTS_FILE",
		"SKEIN_URL", // of the example programs
		// "queues work" passes these to its command.
		"SKEIN_JOB_ID", "SKEIN_JOB_TOPIC", "SKEIN_JOB_PARTITION", "SKEIN_JOB_OFFSET", "SKEIN_JOB_KEY", "SKEIN_JOB_DELIVERIES", "SKEIN_JOB_RECEIPT",
	}
	settingsFromEnv(func(name string) string {
		names = append(names, name)
		return ""
	})
	return names
}

// settings describe how to reach a cluster. They come from flags, the environment or a context.
type settings struct {
	Broker       string `json:"broker,omitempty"`
	CAFile       string `json:"caFile,omitempty"`
	CertFile     string `json:"certFile,omitempty"`
	KeyFile      string `json:"keyFile,omitempty"`
	User         string `json:"user,omitempty"`
	Password     string `json:"password,omitempty"`
	PasswordFile string `json:"passwordFile,omitempty"`
	Token        string `json:"token,omitempty"`
	TokenFile    string `json:"tokenFile,omitempty"`
}

// register adds the flags. None takes a secret, because other users can see a command line.
func (n *settings) register(f *pflag.FlagSet) {
	f.StringVarP(&n.Broker, "broker", "b", "", "comma-separated `HOST:PORT` addresses or URLs (alias --brokers, env SKEIN_BROKER, default "+apiclient.DefaultBroker+")")
	f.StringVar(&n.CAFile, "ca-file", "", "PEM `FILE` of the CAs to trust; implies TLS (env SKEIN_CA_FILE)")
	f.StringVar(&n.CertFile, "cert-file", "", "PEM `FILE` of a client certificate; implies TLS (env SKEIN_CERT_FILE)")
	f.StringVar(&n.KeyFile, "key-file", "", "PEM `FILE` of the client certificate's key (env SKEIN_KEY_FILE)")
	f.StringVar(&n.User, "user", "", "`NAME` to log in as (env SKEIN_USER)")
	f.StringVar(&n.PasswordFile, "password-file", "", "`FILE` with the password; - for stdin (env SKEIN_PASSWORD_FILE, SKEIN_PASSWORD)")
	f.StringVar(&n.TokenFile, "token-file", "", "`FILE` with an API token or JWT; - for stdin (env SKEIN_TOKEN_FILE, SKEIN_TOKEN)")
}

func settingsFromEnv(get func(string) string) settings {
	return settings{
		Broker: get("SKEIN_BROKER"), CAFile: get("SKEIN_CA_FILE"), CertFile: get("SKEIN_CERT_FILE"), KeyFile: get("SKEIN_KEY_FILE"),
		User: get("SKEIN_USER"), Password: get("SKEIN_PASSWORD"), PasswordFile: get("SKEIN_PASSWORD_FILE"),
		Token: get("SKEIN_TOKEN"), TokenFile: get("SKEIN_TOKEN_FILE"),
	}
}

// over fills the gaps in n from base. If n chooses an identity, it inherits no other: a broker
// would prefer an inherited password to n's certificate, for example.
func (n settings) over(base settings) settings {
	switch {
	case n.Token+n.TokenFile != "":
	case n.Password+n.PasswordFile != "":
		n.User = cmp.Or(n.User, base.User)
	case n.User != "":
		if base.User == "" || base.User == n.User {
			n.Password, n.PasswordFile = base.Password, base.PasswordFile
		}
	case n.CertFile == "":
		n.User, n.Password, n.PasswordFile = base.User, base.Password, base.PasswordFile
		n.Token, n.TokenFile = base.Token, base.TokenFile
	}
	n.Broker, n.CAFile = cmp.Or(n.Broker, base.Broker), cmp.Or(n.CAFile, base.CAFile)
	n.CertFile, n.KeyFile = cmp.Or(n.CertFile, base.CertFile), cmp.Or(n.KeyFile, base.KeyFile)
	return n
}

// load reads the files that n names, and returns the broker list and the validated credentials.
func (n settings) load() (brokers string, cr apiclient.Credentials, err error) {
	cr = apiclient.Credentials{User: n.User, Password: n.Password, Token: n.Token, TokenFile: n.TokenFile}
	if n.PasswordFile != "" {
		if n.Password != "" {
			return "", cr, errors.New("only one of a password and a password file may be given")
		}
		if cr.Password, err = apiclient.ReadSecret(n.PasswordFile); err != nil {
			return "", cr, fmt.Errorf("--password-file: %w", err)
		}
	}
	if cr.TLS, err = n.loadTLS(); err != nil {
		return "", cr, err
	}
	list := strings.Split(cmp.Or(n.Broker, apiclient.DefaultBroker), ",")
	for i, b := range list {
		list[i] = strings.TrimSpace(b)
		if u, ok := apiclient.ParseBroker(list[i]); ok && cr.TLS != nil && !strings.Contains(b, "://") {
			u.Scheme = "https"
			list[i] = u.String()
		}
	}
	return strings.Join(list, ","), cr, cr.Check(list)
}

// loadTLS returns nil if n has no TLS settings.
func (n settings) loadTLS() (*tls.Config, error) {
	if n.CAFile+n.CertFile+n.KeyFile == "" {
		return nil, nil
	}
	cfg := &tls.Config{}
	if n.CAFile != "" {
		pem, err := os.ReadFile(n.CAFile)
		if err == nil {
			pem, err = units.DecodeText(pem)
		}
		if err != nil {
			return nil, fmt.Errorf("--ca-file: %w", err)
		}
		cfg.RootCAs = x509.NewCertPool()
		if err := certs.AppendCAs(cfg.RootCAs, pem); err != nil {
			return nil, fmt.Errorf("--ca-file: %s: %w", n.CAFile, err)
		}
	}
	if (n.CertFile == "") != (n.KeyFile == "") {
		return nil, errors.New("--cert-file and --key-file must be given together")
	}
	if n.CertFile != "" {
		cert, err := certs.LoadKeyPair(n.CertFile, n.KeyFile)
		if err != nil {
			return nil, fmt.Errorf("--cert-file, --key-file: %w", err)
		}
		cfg.Certificates = []tls.Certificate{cert}
	}
	return cfg, nil
}
