package auth

import (
	"context"
	"crypto"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

func importFor(user string, s core.TokenSecret) core.TokenImport {
	return core.TokenImport{TokenSecret: s, User: user, Expires: time.Now().Add(day)}
}

func loginWith(s core.TokenSecret) core.Credentials {
	if s.Secret != "" {
		return core.Credentials{Token: s.Secret}
	}
	return signedBy(s.SQSKey)
}

func TestTwoClustersAcceptOneToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		primary, standby := newClusterStoringUses(t).brokers[1], newClusterStoringUses(t).brokers[1]
		_, created := createToken(t, primary, time.Hour)
		_, key := createSQSKey(t, primary, time.Hour)
		for _, s := range []core.TokenSecret{{Secret: created.Token}, {SQSKey: key}, GenerateToken(false), GenerateToken(true)} {
			r := importFor("alice", s)
			r.DryRun = true
			_, err := standby.ImportToken(t.Context(), root, r)
			wantErr(t, err, nil)
			wantRejected(t, standby, loginWith(s), topology.ErrUnauthenticated)

			for range 2 { // the second import renews an expired token
				for _, a := range []*Accounts{primary, standby} {
					_, err := a.ImportToken(t.Context(), root, importFor("alice", s))
					wantErr(t, err, nil)
					wantPrincipal(t, a, loginWith(s), "User:alice")
				}
				time.Sleep(day)
				wantRejected(t, standby, loginWith(s), topology.ErrUnauthenticated)
			}
		}
	})
}

func TestImportRejectsWeakAndMalformedSecrets(t *testing.T) {
	a := newCluster(t).withAlice(t)
	token, key := GenerateToken(false).Secret, GenerateToken(true).SQSKey
	const random = 26
	start := token[:len(token)-random]
	for _, s := range []core.TokenSecret{
		{},
		{Secret: "hunter2"},
		{Secret: token[:len(token)-1]},
		{Secret: token + "\n"},
		{Secret: strings.Replace(token, tokenPrefix, tokenPrefix+ownPrefix, 1)},
		{Secret: start + strings.Repeat("A", random)},
		{Secret: start + "ABCDEFGHIJKLMNOPQRSTUVWXYZ"},
		{Secret: token, SQSKey: key},
		{SQSKey: core.SQSKey{AccessKeyID: key.AccessKeyID}},
		{SQSKey: core.SQSKey{AccessKeyID: "test", SecretAccessKey: key.SecretAccessKey}},
		{SQSKey: core.SQSKey{AccessKeyID: key.AccessKeyID[:18] + strings.Repeat("AB", random/2), SecretAccessKey: key.SecretAccessKey}},
		{SQSKey: core.SQSKey{AccessKeyID: key.AccessKeyID, SecretAccessKey: strings.Repeat("0123456789abcdef", 4)}},
	} {
		_, err := a.ImportToken(t.Context(), root, importFor("alice", s))
		wantErr(t, err, topology.ErrInvalid)
		if s.Secret != "" && strings.Contains(err.Error(), s.Secret) {
			t.Errorf("the error quotes the secret: %v", err)
		}
	}
	for _, expires := range []time.Time{{}, time.Now(), time.Now().Add(maxTokenTTL + day)} {
		_, err := a.ImportToken(t.Context(), root, core.TokenImport{TokenSecret: GenerateToken(false), User: "alice", Expires: expires})
		wantErr(t, err, topology.ErrInvalid)
	}
}

func TestImportTakesOverNoToken(t *testing.T) {
	a, ctx := newCluster(t).withAlice(t), t.Context()
	wantErr(t, a.PutUser(ctx, root, "bob", "password"), nil)
	_, login := createToken(t, a, 0)
	_, key := createSQSKey(t, a, 0)
	const idEnd = len(tokenPrefix) + 16
	otherSecret := login.Token[:idEnd] + GenerateToken(false).Secret[idEnd:]
	otherKey := core.SQSKey{AccessKeyID: key.AccessKeyID, SecretAccessKey: GenerateToken(true).SecretAccessKey}
	for _, r := range []core.TokenImport{
		importFor("bob", core.TokenSecret{Secret: login.Token}),
		importFor("alice", core.TokenSecret{Secret: otherSecret}),
		importFor("alice", core.TokenSecret{SQSKey: otherKey}),
	} {
		_, err := a.ImportToken(ctx, root, r)
		wantErr(t, err, topology.ErrConflict)
	}
	_, err := a.ImportToken(ctx, core.Caller{Principal: "User:bob"}, importFor("admin", GenerateToken(false)))
	wantErr(t, err, topology.ErrForbidden)
	_, err = a.ImportToken(ctx, root, importFor("nobody", GenerateToken(false)))
	wantErr(t, err, topology.ErrInvalid)
}

func TestOwnTokensEndWithAShortenedParent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newClusterStoringUses(t).brokers[1]
		_, login := createToken(t, a, 0)
		_, own, err := a.CreateOwnToken(t.Context(), callerWith("User:alice", login), "", time.Hour)
		wantErr(t, err, nil)
		r := importFor("alice", core.TokenSecret{Secret: login.Token})
		r.Expires = time.Now().Add(time.Minute)
		_, err = a.ImportToken(t.Context(), root, r)
		wantErr(t, err, nil)
		time.Sleep(time.Minute)
		wantRejected(t, a, core.Credentials{Token: own}, errBadToken)
	})
}

func TestABackupKeepsImportedKeysButCannotSign(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, s := newClusterStoringUses(t).brokers[1], GenerateToken(true)
		info, err := a.ImportToken(t.Context(), root, importFor("alice", s))
		wantErr(t, err, nil)
		backup, err := a.Export()
		wantErr(t, err, nil)
		raw, _ := hex.DecodeString(s.SecretAccessKey)
		for _, part := range []string{s.AccessKeyID[18:], s.SecretAccessKey, base64.StdEncoding.EncodeToString(raw)} {
			if strings.Contains(string(backup.Tokens[info.ID]), part) {
				t.Fatalf("the backup holds part of the key: %s", backup.Tokens[info.ID])
			}
		}

		target := newCluster(t)
		wantErr(t, target.brokers[1].Import(t.Context(), backup), nil)
		wantPrincipal(t, target.brokers[1], loginWith(s), "User:alice")
	})
}

func TestARevokedTokenCannotBeImportedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newClusterStoringUses(t).brokers[1]
		for _, s := range []core.TokenSecret{GenerateToken(false), GenerateToken(true)} {
			info, err := a.ImportToken(t.Context(), root, importFor("alice", s))
			wantErr(t, err, nil)
			wantErr(t, a.RevokeToken(t.Context(), root, info.ID), nil)
			_, err = a.ImportToken(t.Context(), root, importFor("alice", s))
			wantErr(t, err, topology.ErrConflict)
			wantRejected(t, a, loginWith(s), topology.ErrUnauthenticated)
		}
	})
}

func TestDeletingAUserRevokesItsTokens(t *testing.T) {
	for name, deleteAlice := range map[string]func(context.Context, *Accounts) error{
		"directly": func(ctx context.Context, a *Accounts) error { return a.DeleteUser(ctx, root, "alice") },
		"with its last SCRAM credential": func(ctx context.Context, a *Accounts) error {
			return errors.Join(a.DeleteSCRAM(ctx, root, "alice", crypto.SHA256), a.DeleteSCRAM(ctx, root, "alice", crypto.SHA512))
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx := t.Context()
				a := newClusterStoringUses(t).brokers[1]
				secrets := []core.TokenSecret{GenerateToken(false), GenerateToken(true)}
				for _, s := range secrets {
					_, err := a.ImportToken(ctx, root, importFor("alice", s))
					wantErr(t, err, nil)
				}
				ofAdmin := importFor("admin", GenerateToken(false))
				_, err := a.ImportToken(ctx, root, ofAdmin)
				wantErr(t, err, nil)
				backup, err := a.Export()
				wantErr(t, err, nil)

				wantErr(t, deleteAlice(ctx, a), nil)
				wantErr(t, a.Import(ctx, backup), nil) // creates the user again
				for _, s := range secrets {
					_, err := a.ImportToken(ctx, root, importFor("alice", s))
					wantErr(t, err, topology.ErrConflict)
					wantRejected(t, a, loginWith(s), topology.ErrUnauthenticated)
				}
				for _, r := range []core.TokenImport{ofAdmin, importFor("alice", GenerateToken(false))} {
					_, err = a.ImportToken(ctx, root, r)
					wantErr(t, err, nil)
				}
			})
		})
	}
}

func TestDeletingAUserRemembersTheTokensThatExpireLast(t *testing.T) {
	d := document{Tokens: map[string]apiToken{}, Revoked: []string{"leaked"}}
	add := func(id string, expires int) {
		d.Tokens[id] = apiToken{TokenInfo: core.TokenInfo{ID: id, User: "alice", Expires: time.Unix(int64(expires), 0)}}
	}
	for i := range maxRevokedTokens + 1 {
		add(strconv.Itoa(i), i)
	}
	add(sessionPrefix+"a", 2*maxRevokedTokens)
	add(ownPrefix+"a", 2*maxRevokedTokens)
	d.deleteUser("alice")
	if len(d.Tokens) != 0 || len(d.Revoked) != maxRevokedTokens || d.Revoked[0] != "2" {
		t.Errorf("%d tokens remain, and %d are remembered", len(d.Tokens), len(d.Revoked))
	}
	if !d.wasRevoked("leaked") {
		t.Error("an earlier revocation is forgotten")
	}
}

func TestOnlyTheLatestRevocationsAreRemembered(t *testing.T) {
	var d document
	for i := range maxRevokedTokens + 1 {
		d.rememberRevoked(strconv.Itoa(i))
	}
	if len(d.Revoked) != maxRevokedTokens || d.wasRevoked("0") || !d.wasRevoked("1") {
		t.Errorf("%d are remembered, starting with %s", len(d.Revoked), d.Revoked[0])
	}
}
