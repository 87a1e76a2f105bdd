package auth

import (
	"bytes"
	"context"
	"crypto"
	"crypto/x509"
	"crypto/x509/pkix"
	"net/url"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/xdg-go/scram"
)

func TestPasswordChangeInvalidatesTheCache(t *testing.T) {
	a := newCluster(t).withAlice(t)
	wantPrincipal(t, a, aliceLogin, "User:alice")
	wantErr(t, a.PutUser(t.Context(), root, "alice", "nëw:🔑"), nil)
	for _, cr := range []core.Credentials{aliceLogin, {User: "alice"}, {User: "alice", Password: "nëw:🔑\x00"}, {User: "bob"}, {Password: "x"}} {
		wantRejected(t, a, cr, errWrongPassword)
	}
	wantPrincipal(t, a, core.Credentials{User: "alice", Password: "nëw:🔑"}, "User:alice")
}

func TestVerifiersCompleteASCRAMExchange(t *testing.T) {
	u, err := newUser("pencil")
	wantErr(t, err, nil)
	for v, hash := range map[*verifier]scram.HashGeneratorFcn{&u.SHA256: scram.SHA256, &u.SHA512: scram.SHA512} {
		server, _ := hash.NewServer(func(string) (scram.StoredCredentials, error) {
			factors := scram.KeyFactors{Salt: string(v.Salt), Iters: v.Iterations}
			return scram.StoredCredentials{KeyFactors: factors, StoredKey: v.StoredKey, ServerKey: v.ServerKey}, nil
		})
		client, _ := hash.NewClient("alice", "pencil", "")
		c, s, message := client.NewConversation(), server.NewConversation(), ""
		for _, step := range []func(string) (string, error){c.Step, s.Step, c.Step, s.Step, c.Step} {
			message, err = step(message)
			wantErr(t, err, nil)
		}
		if !c.Valid() || !s.Valid() {
			t.Error("the exchange failed")
		}
	}
}

func TestAdminPasswordFile(t *testing.T) {
	for _, content := range []string{"p ", "p \n", "p \r\n", "\ufeffp \r\n", "\xff\xfep\x00 \x00\r\x00\n\x00"} {
		a, err := New(Config{Enabled: true, AdminPasswordFile: passwordFile(t, content)})
		wantErr(t, err, nil)
		wantPrincipal(t, a, core.Credentials{User: "admin", Password: "p "}, core.Superuser)
	}
	for _, path := range []string{"hunter2", passwordFile(t, "\n"), passwordFile(t, "hunter2\nmore")} {
		if _, err := New(Config{Enabled: true, AdminPasswordFile: path}); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: %v", path, err)
		}
	}
	synctest.Test(t, func(t *testing.T) {
		a := newCluster(t).brokers[0]
		go a.Run(t.Context())
		for _, content := range []string{"rotated", ""} { // an unusable file changes nothing
			wantErr(t, os.WriteFile(a.cfg.AdminPasswordFile, []byte(content), 0o600), nil)
			time.Sleep(2 * refreshInterval)
			wantRejected(t, a, adminLogin, errWrongPassword)
			wantPrincipal(t, a, core.Credentials{User: "admin", Password: "rotated"}, core.Superuser)
		}
	})
}

func TestAPITokens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, ctx := newCluster(t).withAlice(t), t.Context()
		_, short, _ := a.CreateToken(ctx, root, "alice", "", time.Minute)
		info, long, _ := a.CreateToken(ctx, root, "alice", "", 0)
		wantPrincipal(t, a, core.Credentials{Token: short}, "User:alice")
		time.Sleep(time.Minute)
		for _, bad := range []string{short, long + "x", tokenPrefix + info.ID, tokenPrefix, "a.b.c"} {
			wantRejected(t, a, core.Credentials{Token: bad}, errBadToken)
		}
		wantPrincipal(t, a, core.Credentials{Token: long}, "User:alice")
		wantErr(t, a.RevokeToken(ctx, root, info.ID), nil)
		wantRejected(t, a, core.Credentials{Token: long}, errBadToken)

		_, _, err := a.CreateToken(ctx, core.Caller{Principal: "User:alice"}, "admin", "", 0)
		wantErr(t, err, topology.ErrForbidden)
		for range maxTokensPerUser {
			_, _, err = a.CreateToken(ctx, root, "alice", "", 0)
			wantErr(t, err, nil)
		}
		_, _, err = a.CreateToken(ctx, root, "alice", "", 0)
		wantErr(t, err, topology.ErrConflict)
	})
}

// onceIssuer accepts one JWT, valid for a second.
type onceIssuer struct {
	Issuer
	used bool
}

func (i *onceIssuer) Verify(context.Context, string) (core.VerifiedJWT, error) {
	if i.used {
		return core.VerifiedJWT{}, topology.ErrUnauthenticated
	}
	i.used = true
	return core.VerifiedJWT{Subject: "admin", Expires: time.Now().Add(time.Second)}, nil
}

func TestCertificatesAndCachedJWTsExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newCluster(t, func(c *Config) { c.Issuer = &onceIssuer{} }).withAlice(t)
		end := time.Now().Add(time.Second)
		wantRejected(t, a, core.Credentials{Certificate: &x509.Certificate{NotAfter: end}}, topology.ErrUnauthenticated)
		credentials := map[string]core.Credentials{
			"OIDC:admin":      {Token: "a.b.c"},
			"Cert:admin":      {Certificate: &x509.Certificate{NotAfter: end, Subject: pkix.Name{CommonName: "admin"}, DNSNames: []string{"x"}}},
			"Cert:spiffe://a": {Certificate: &x509.Certificate{NotAfter: end, URIs: []*url.URL{{Scheme: "spiffe", Host: "a"}}}},
			"Cert:a.example":  {Certificate: &x509.Certificate{NotAfter: end, DNSNames: []string{"a.example"}}},
		}
		for want, cr := range credentials {
			wantPrincipal(t, a, cr, want)
			wantPrincipal(t, a, cr, want)
		}
		if got := a.Expiry(credentials["OIDC:admin"]); !got.Equal(end) || !a.Expiry(aliceLogin).IsZero() {
			t.Errorf("the JWT expires at %v, want %v, and a password never", got, end)
		}
		time.Sleep(2 * time.Second)
		for _, cr := range credentials {
			wantRejected(t, a, cr, topology.ErrUnauthenticated)
		}
	})
}

// storedUser has the password of aliceLogin.
const storedUser = `{"scramSha256":{"salt":"QUJDREVGR0hJSktMTU5PUFFSU1RVVldYWVo=","iterations":4096,` +
	`"storedKey":"w/YiXax2lwuvkQ4xbwulGNKov3BSOKolxcwdOJ/OEdE=","serverKey":"FdGVZnqU3BJVeq1dvczUZgf7u5mdoejhcm6oNUJE5lc="},` +
	`"updated":"2000-01-01T00:00:00Z"}`

func TestUnknownUserHasOneSaltOnAllBrokers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.load(t, `{"users":{"alice":`+storedUser+`}}`) // without a seed
		a := c.brokers[2]
		go a.Run(t.Context())
		synctest.Wait()
		a.store.notify(t.Context())
		wantPrincipal(t, a, aliceLogin, "User:alice")
		real, _ := a.SCRAMKey("alice", crypto.SHA256)
		want := decoy(a.store.copy.Load().DecoySeed, "nobody", crypto.SHA256).Salt
		wantErr(t, a.PutUser(t.Context(), root, "bob", "x"), nil)
		for _, b := range c.brokers {
			got, err := b.SCRAMKey("nobody", crypto.SHA256)
			if err != nil || !bytes.Equal(got.Salt, want) || len(got.Salt) != len(real.Salt) || bytes.Equal(got.Salt, decoy(nil, "nobody", crypto.SHA256).Salt) {
				t.Errorf("got salt %s, %v; want %s", got.Salt, err, want)
			}
		}
	})
}

func TestCacheIsBoundedAndKeepsEntriesInUse(t *testing.T) {
	var c cache[int, int]
	for i := range 5 * cacheEntries {
		c.put(i, i)
		if _, ok := c.get(0); !ok || len(c.recent)+len(c.old) > 2*cacheEntries {
			t.Fatalf("after %d entries: kept %t, size %d", i, ok, len(c.recent)+len(c.old))
		}
	}
}

func BenchmarkAuthenticate(b *testing.B) {
	a := newCluster(b).withAlice(b)
	_, secret, _ := a.CreateToken(b.Context(), root, "alice", "", 0)
	for name, cr := range map[string]core.Credentials{"password": aliceLogin, "token": {Token: secret}} {
		b.Run(name, func(b *testing.B) {
			for ctx := b.Context(); b.Loop(); {
				if _, err := a.Authenticate(ctx, cr); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
