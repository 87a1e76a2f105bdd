package auth

import (
	"crypto"
	"encoding/hex"
	"encoding/json"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
)

// signedBy returns the credentials of a request that was signed with key.
func signedBy(key core.SQSKey) core.Credentials {
	const scope, text = "20260301/us-east-1/sqs/aws4_request", "a string to sign"
	mac := []byte("AWS4" + key.SecretAccessKey)
	for _, part := range append(strings.Split(scope, "/"), text) {
		mac = sign(crypto.SHA256, mac, []byte(part))
	}
	return core.Credentials{Signature: &core.SignatureV4{AccessKeyID: key.AccessKeyID, Scope: scope, StringsToSign: []string{text}, MAC: mac}}
}

func createSQSKey(t *testing.T, a *Accounts, ttl time.Duration) (core.TokenInfo, core.SQSKey) {
	t.Helper()
	info, key, err := a.CreateSQSKey(t.Context(), root, "alice", "", ttl)
	wantErr(t, err, nil)
	return info, key
}

func wantOwner(t *testing.T, a *Accounts, accessKeyID, want string, wantError error) {
	t.Helper()
	got, err := a.AccessKeyOwner(accessKeyID)
	wantErr(t, err, wantError)
	if got != want {
		t.Fatalf("the key's owner is %q, want %q", got, want)
	}
}

func TestSQSKeysEndAsTokensDo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := newCluster(t), t.Context()
		a, other := c.withAlice(t), c.brokers[0]
		_, expiring := createSQSKey(t, a, time.Minute)
		info, revoked := createSQSKey(t, a, 0)
		_, kept := createSQSKey(t, a, 0)
		for _, key := range []core.SQSKey{expiring, revoked, kept} {
			wantOwner(t, other, key.AccessKeyID, "User:alice", nil)
			wantPrincipal(t, other, signedBy(key), "User:alice")
		}

		time.Sleep(time.Minute)
		wantErr(t, a.RevokeToken(ctx, root, info.ID), nil)
		for _, key := range []core.SQSKey{expiring, revoked} {
			wantOwner(t, other, key.AccessKeyID, "", core.ErrBadAccessKey)
			wantRejected(t, other, signedBy(key), core.ErrBadAccessKey)
		}
		list, err := other.ListTokens(ctx, root)
		if err != nil || len(list) != 1 || !list[0].SQS || list[0].ID != core.AccessKeyTokenID(kept.AccessKeyID) {
			t.Fatalf("listed %+v, %v", list, err)
		}

		wantErr(t, a.DeleteUser(ctx, root, "alice"), nil)
		wantRejected(t, other, signedBy(kept), core.ErrBadAccessKey)

		time.Sleep(2 * time.Hour) // the broker's copy is now stale
		wantOwner(t, other, kept.AccessKeyID, "", topology.ErrUnavailable)
		wantRejected(t, other, signedBy(kept), topology.ErrUnavailable)
	})
}

func TestSQSKeysAndBearerTokensAreNotInterchangeable(t *testing.T) {
	a := newCluster(t).withAlice(t)
	info, key := createSQSKey(t, a, 0)
	for _, secret := range []string{key.AccessKeyID, key.SecretAccessKey, tokenPrefix + info.ID + "_" + key.AccessKeyID[18:]} {
		wantRejected(t, a, core.Credentials{Token: secret}, topology.ErrUnauthenticated)
		wantRejected(t, a, core.Credentials{User: "alice", Password: secret}, topology.ErrUnauthenticated)
	}

	info, bearer, err := a.CreateToken(t.Context(), root, "alice", "", 0)
	wantErr(t, err, nil)
	respelled := core.AccessKeyPrefix + strings.ToUpper(info.ID) + bearer[len(bearer)-26:]
	for _, accessKeyID := range []string{bearer, respelled, ""} {
		seedless := core.SQSKey{AccessKeyID: accessKeyID, SecretAccessKey: apiToken{}.secretAccessKey(accessKeyID)}
		wantRejected(t, a, signedBy(seedless), core.ErrBadAccessKey)
	}
}

func TestABackupKeepsSQSKeysButCannotSign(t *testing.T) {
	a := newCluster(t).withAlice(t)
	info, key := createSQSKey(t, a, 0)
	backup, err := a.Export()
	wantErr(t, err, nil)

	encoded := backup.Tokens[info.ID]
	if strings.Contains(string(encoded), key.AccessKeyID[18:]) || strings.Contains(string(encoded), key.SecretAccessKey) {
		t.Fatalf("the backup holds part of the key: %s", encoded)
	}
	var stored apiToken
	wantErr(t, json.Unmarshal(encoded, &stored), nil)
	guess := key.AccessKeyID[:18] + strings.Repeat("A", 26)
	wantRejected(t, a, signedBy(core.SQSKey{AccessKeyID: guess, SecretAccessKey: stored.secretAccessKey(guess)}), core.ErrBadAccessKey)
	wantRejected(t, a, signedBy(core.SQSKey{AccessKeyID: key.AccessKeyID, SecretAccessKey: "guess"}), core.ErrBadSignature)

	restored := newCluster(t).brokers[1]
	wantErr(t, restored.Import(t.Context(), backup), nil)
	wantPrincipal(t, restored, signedBy(key), "User:alice")
}

// The stored form and the derivation must keep accepting this signature, which botocore made.
func TestStoredSQSKeyFormat(t *testing.T) {
	a := newCluster(t).brokers[1]
	wantErr(t, a.Import(t.Context(), manifest.Accounts{
		Users: map[string]json.RawMessage{"alice": []byte(`{}`)},
		Tokens: map[string]json.RawMessage{"abcdefghijklmnop": []byte(`{
			"id": "abcdefghijklmnop", "user": "alice", "expires": "2999-01-01T00:00:00Z", "sqs": true,
			"sha256": "WJhiRGQd1bdGEfcvQ9A64HKQcAlirhQHEE4TC40YcEY=",
			"sqsSeed": "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="}`)},
	}), nil)
	const scope = "20260301/us-east-1/sqs/aws4_request"
	mac, _ := hex.DecodeString("edb60e7e5570acf4601784fbcac96f87e138327044dd988d952d55e0983b950e")
	wantPrincipal(t, a, core.Credentials{Signature: &core.SignatureV4{
		AccessKeyID:   "SKABCDEFGHIJKLMNOPQRSTUVWXYZ234567ABCDEFGHIJ",
		Scope:         scope,
		StringsToSign: []string{"AWS4-HMAC-SHA256\n20260301T235930Z\n" + scope + "\n372e0fb4be9a847f708d5161d6bb47c799ad757188d294f69555068c88044ca6"},
		MAC:           mac,
	}}, "User:alice")
}

func TestPlaceholderAccessKeysWorkUntilAuthenticationIsRequired(t *testing.T) {
	required := newCluster(t).withAlice(t)
	wantOwner(t, required, "test", "", core.ErrBadAccessKey)

	optional := newCluster(t, func(cfg *Config) { cfg.Optional = true }).withAlice(t)
	wantOwner(t, optional, "test", "", nil)
	wantOwner(t, optional, core.AccessKeyPrefix+strings.Repeat("A", 42), "", core.ErrBadAccessKey)
	wantOwner(t, optional, tokenPrefix+"id_secret", "", core.ErrBadAccessKey)
}
