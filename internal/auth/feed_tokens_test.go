package auth

import (
	"context"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

var annsFeed = core.FeedScope{Topic: "activity", TopicID: uuid.UUID{1}, Key: "ann"}

func createFeedToken(t *testing.T, a *Accounts, parent core.Credentials) core.FeedToken {
	t.Helper()
	principal, err := a.Authenticate(t.Context(), parent)
	wantErr(t, err, nil)
	created, err := a.CreateFeedToken(t.Context(), callerWith(principal, parent), annsFeed, time.Hour)
	wantErr(t, err, nil)
	return created
}

// tenMinuteIssuer accepts any JWT, until ten minutes after it was created.
type tenMinuteIssuer struct{ created time.Time }

func (i tenMinuteIssuer) Verify(context.Context, string) (core.VerifiedJWT, error) {
	return core.VerifiedJWT{Subject: "backend", Expires: i.created.Add(10 * time.Minute)}, nil
}

func (tenMinuteIssuer) Run(context.Context) {}

// Each event must end the tokens of some parents at every broker, and leave the others valid.
func TestFeedTokensEndWithTheirParent(t *testing.T) {
	type world struct {
		*fakeCluster
		a     *Accounts
		token core.TokenImport // alice's
	}
	ctx := t.Context()
	setAlicesToken := func(w world, life time.Duration) error {
		w.token.Expires = time.Now().Add(life)
		_, err := w.a.ImportToken(ctx, root, w.token)
		return err
	}
	pass := func(d time.Duration) func(world) error {
		return func(world) error {
			time.Sleep(d)
			return nil
		}
	}
	for name, tc := range map[string]struct {
		event func(world) error
		ends  string
	}{
		"another account changes": {func(w world) error { return w.a.PutUser(ctx, root, "bob", "a password") }, ""},
		"the parents expire":      {pass(10 * time.Minute), "token jwt certificate"},
		"the token expires":       {pass(time.Hour), "password token jwt certificate admin"},
		"the password changes":    {func(w world) error { return w.a.PutUser(ctx, root, "alice", "another one") }, "password"},
		"the user is deleted":     {func(w world) error { return w.a.DeleteUser(ctx, root, "alice") }, "password token"},
		"the parent is revoked":   {func(w world) error { return w.a.RevokeToken(ctx, root, tokenID(w.token.Secret)) }, "token"},
		"the parent is shortened": {func(w world) error {
			defer time.Sleep(time.Minute)
			return setAlicesToken(w, time.Minute)
		}, "token"},
		"the user is created again with the same secrets": {func(w world) error {
			time.Sleep(time.Second)
			forgetRevocations := func(d *document) error { // as after maxRevokedTokens later ones
				d.Revoked = nil
				return nil
			}
			return errors.Join(w.a.DeleteUser(ctx, root, "alice"), w.a.store.change(ctx, forgetRevocations),
				w.a.PutUser(ctx, root, "alice", aliceLogin.Password), setAlicesToken(w, time.Hour))
		}, "password token"},
		"the superuser's password changes": {func(w world) error {
			err := os.WriteFile(w.a.cfg.AdminPasswordFile, []byte("another one"), 0o600)
			for _, b := range w.brokers {
				err = errors.Join(err, b.superuser.load())
			}
			return err
		}, "password token jwt certificate admin"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx = t.Context()
				c := newCluster(t, func(cfg *Config) {
					cfg.Issuer = tenMinuteIssuer{time.Now()}
					cfg.MaxStaleness = 24 * time.Hour
				})
				w := world{c, c.withAlice(t), core.TokenImport{TokenSecret: GenerateToken(false), User: "alice"}}
				wantErr(t, setAlicesToken(w, 10*time.Minute), nil)
				certificate := &x509.Certificate{Subject: pkix.Name{CommonName: "backend"}, NotAfter: time.Now().Add(10 * time.Minute)}
				writes := len(c.batches)
				tokens := map[string]string{}
				for kind, parent := range map[string]core.Credentials{
					"password": aliceLogin, "token": {Token: w.token.Secret}, "jwt": {Token: "a.b.c"}, "certificate": {Certificate: certificate}, "admin": adminLogin,
				} {
					tokens[kind] = createFeedToken(t, w.a, parent).Secret
					principal, _ := w.a.Authenticate(ctx, parent)
					grant, err := c.brokers[0].AuthenticateFeed(tokens[kind]) // which caches it
					if err != nil || grant.FeedScope != annsFeed || grant.Principal != principal {
						t.Fatalf("%s: got %+v, %v", kind, grant, err)
					}
					wantRejected(t, w.a, core.Credentials{Token: tokens[kind]}, errFeedOnly)
				}
				if len(c.batches) != writes {
					t.Error("creating feed tokens has changed the accounts")
				}

				wantErr(t, tc.event(w), nil)
				for kind, secret := range tokens {
					var want error
					if slices.Contains(strings.Fields(tc.ends), kind) {
						want = topology.ErrUnauthenticated
					}
					for i, b := range c.brokers {
						if _, err := b.AuthenticateFeed(secret); !errors.Is(err, want) {
							t.Errorf("%s at broker %d: got %v, want %v", kind, i, err, want)
						}
					}
				}
			})
		})
	}
}

func TestOnlyACurrentLongLivedCredentialCreatesFeedTokens(t *testing.T) {
	a, ctx := newCluster(t).withAlice(t), t.Context()
	alice := callerWith("User:alice", aliceLogin)
	_, own, err := a.CreateOwnToken(ctx, alice, "", 0)
	wantErr(t, err, nil)
	session, err := a.OpenSession(ctx, alice)
	wantErr(t, err, nil)
	feed := createFeedToken(t, a, aliceLogin).Secret
	for secret, want := range map[string]error{own: topology.ErrForbidden, session: topology.ErrForbidden, feed: topology.ErrUnauthenticated} {
		_, err := a.CreateFeedToken(ctx, callerWith("User:alice", core.Credentials{Token: secret}), annsFeed, 0)
		wantErr(t, err, want)
	}
	_, err = a.CreateFeedToken(ctx, callerWith("", core.Credentials{}), annsFeed, 0)
	wantErr(t, err, topology.ErrUnauthenticated)

	wantErr(t, a.PutUser(ctx, root, "alice", "another one"), nil) // after the transport has admitted the request
	_, err = a.CreateFeedToken(ctx, alice, annsFeed, 0)
	wantErr(t, err, topology.ErrUnauthenticated)
}

func TestFeedTokensCannotBeForged(t *testing.T) {
	c := newCluster(t)
	a := c.withAlice(t)
	secret := createFeedToken(t, a, aliceLogin).Secret
	parts := strings.Split(strings.TrimPrefix(secret, core.FeedTokenPrefix), ".")
	claims, err := base64.RawURLEncoding.DecodeString(parts[1])
	wantErr(t, err, nil)
	encode := func(text string) string { return base64.RawURLEncoding.EncodeToString([]byte(text)) }
	join := func(header, claims, signature string) string {
		return fmt.Sprintf("%s%s.%s.%s", core.FeedTokenPrefix, header, claims, signature)
	}

	// The disks hold more than a backup does: the whole document, with the seed.
	stolenDisk := newCluster(t, func(cfg *Config) { cfg.AdminPasswordFile = passwordFile(t, "a wrong guess") })
	stolenDisk.load(t, string(a.store.copy.Load().encoded))
	samePassword := newCluster(t)
	samePassword.brokers[0].store.notify(t.Context())

	for name, forged := range map[string]string{
		"another key":          join(parts[0], encode(strings.Replace(string(claims), `"ann"`, `"bob"`, 1)), parts[2]),
		"no algorithm":         join(encode(`{"alg":"none"}`), parts[1], ""),
		"no signature":         join(parts[0], parts[1], ""),
		"only the prefix":      core.FeedTokenPrefix,
		"signed with the data": createFeedToken(t, stolenDisk.brokers[0], aliceLogin).Secret,
		"of another cluster":   createFeedToken(t, samePassword.brokers[0], adminLogin).Secret,
	} {
		if _, err := a.AuthenticateFeed(forged); !errors.Is(err, topology.ErrUnauthenticated) {
			t.Errorf("%s: got %v", name, err)
		}
	}
	_, err = a.AuthenticateFeed(join(parts[0], parts[1], parts[2]))
	wantErr(t, err, nil)
}

func TestFeedTokensNeedCurrentAccounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newCluster(t, func(cfg *Config) { cfg.MaxStaleness = time.Minute }).withAlice(t)
		secret := createFeedToken(t, a, adminLogin).Secret
		_, err := a.AuthenticateFeed(secret)
		wantErr(t, err, nil)
		time.Sleep(2 * time.Minute)
		_, err = a.AuthenticateFeed(secret)
		wantErr(t, err, topology.ErrUnavailable)
	})
}
