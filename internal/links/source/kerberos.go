package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/jcmturner/gokrb5/v8/client"
	"github.com/jcmturner/gokrb5/v8/config"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/kerberos"
)

const mechanismKerberos = "GSSAPI"

// keytabLogin is a sasl.Mechanism. Each login reads the files and gets its own tickets, so a rotated
// keytab needs no restart, and no goroutine stays behind to renew tickets.
type keytabLogin struct{ principal, keytab, service, config string }

// kerberosLogin checks the files, and contacts no KDC.
func (p properties) kerberosLogin(dir string) (sasl.Mechanism, error) {
	jaas := p.jaas()
	k := keytabLogin{
		principal: cmp.Or(jaas["principal"], p["sasl.kerberos.principal"]),
		keytab:    resolve(dir, cmp.Or(jaas["keyTab"], p["sasl.kerberos.keytab"])),
		service:   cmp.Or(p["sasl.kerberos.service.name"], jaas["serviceName"], "kafka"),
		config:    cmp.Or(os.Getenv("KRB5_CONFIG"), "/etc/krb5.conf"),
	}
	if k.principal == "" || k.keytab == "" {
		return nil, errors.New("sasl.mechanism GSSAPI, the default, needs a properties-file with keyTab and principal in sasl.jaas.config, " +
			"or with sasl.kerberos.keytab and sasl.kerberos.principal; a ticket cache is not supported")
	}
	_, err := k.newClient()
	return k, err
}

func (k keytabLogin) newClient() (*client.Client, error) {
	settings, err := config.Load(k.config)
	if _, ignored := errors.AsType[config.UnsupportedDirective](err); err != nil && !ignored {
		return nil, fmt.Errorf("read %s (KRB5_CONFIG): %w", k.config, err)
	}
	content, err := os.ReadFile(k.keytab)
	if err != nil {
		return nil, fmt.Errorf("keytab: %w", err)
	}
	keys := keytab.New()
	if keys.Unmarshal(content) != nil { // its errors quote the keys
		return nil, fmt.Errorf("keytab %s: not a keytab, or damaged", k.keytab)
	}
	user, realm, _ := strings.Cut(k.principal, "@")
	// Active Directory does not negotiate FAST.
	c := client.NewWithKeytab(user, cmp.Or(realm, settings.LibDefaults.DefaultRealm), keys, settings, client.DisablePAFXFAST(true))
	if _, err := c.IsConfigured(); err != nil {
		return nil, fmt.Errorf("principal %s, with %s: %w", k.principal, k.config, err)
	}
	return c, nil
}

func (keytabLogin) Name() string { return mechanismKerberos }

func (k keytabLogin) Authenticate(ctx context.Context, host string) (session sasl.Session, first []byte, _ error) {
	c, err := k.newClient()
	if err == nil {
		defer c.Destroy() // the session only needs the key of its ticket
		session, first, err = kerberos.Auth{Client: c, Service: k.service}.AsMechanism().Authenticate(ctx, host)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("%w from Kerberos: %v", errNoCredentials, err)
	}
	return session, first, nil
}
