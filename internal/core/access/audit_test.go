package access

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core"
)

func TestAuditLimitsFloods(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newTestGuard()
		for range auditBurst + 7 {
			_ = g.authorizeRead(core.Caller{}, "t")
		}
		_ = g.authorizeRead(alice, "t")
		time.Sleep(time.Second)
		_ = g.authorizeRead(core.Caller{}, "t")
		log := g.log.String()
		if strings.Count(log, "\n") != auditBurst+2 || !strings.Contains(log, alice.Principal) || !strings.Contains(log, `"suppressed":7`) {
			t.Errorf("unexpected audit log:\n%s", log)
		}
	})
}

// leakyAccounts quotes its arguments in errors.
type leakyAccounts struct{ core.SecurityAdmin }

func (leakyAccounts) PutUser(_ context.Context, _ core.Caller, _, password string) error {
	return errors.New(password)
}

func (leakyAccounts) RevokeToken(_ context.Context, _ core.Caller, id string) error {
	return errors.New(id)
}

func (leakyAccounts) CreateToken(context.Context, core.Caller, string, string, time.Duration) (core.TokenInfo, string, error) {
	return core.TokenInfo{ID: "id"}, "s3cret", nil
}

func (leakyAccounts) CreateSQSKey(context.Context, core.Caller, string, string, time.Duration) (core.TokenInfo, core.SQSKey, error) {
	return core.TokenInfo{ID: "id", SQS: true}, core.SQSKey{AccessKeyID: "s3cret", SecretAccessKey: "s3cret"}, nil
}

func TestAuditNamesAnSQSKeyOnlyByItsTokenID(t *testing.T) {
	g := newTestGuard(allow("alter", "cluster", ""))
	_, _, _ = securityAdmin{g: g.Guard, next: leakyAccounts{}}.CreateSQSKey(t.Context(), alice, "bob", "", time.Hour)
	random := strings.Repeat("R", 26)
	for _, accessKeyID := range []string{"SKABCDEFGHIJKLMNOP" + random, "s3cret"} {
		g.LoginFailed(core.Credentials{Signature: &core.SignatureV4{AccessKeyID: accessKeyID}}, core.ErrBadAccessKey)
	}
	log := g.log.String()
	for _, want := range []string{`"sqs":true`, `"method":"sqs-key"`, `"token":"abcdefghijklmnop"`} {
		if !strings.Contains(log, want) {
			t.Errorf("the audit log lacks %s:\n%s", want, log)
		}
	}
	if strings.Contains(log, "s3cret") || strings.Contains(strings.ToUpper(log), random) {
		t.Errorf("the audit log has part of a key:\n%s", log)
	}
}

func TestAuditOmitsSecrets(t *testing.T) {
	g := newTestGuard(allow("alter", "cluster", ""))
	admin := securityAdmin{g: g.Guard, next: leakyAccounts{}}
	_ = admin.PutUser(t.Context(), alice, "bob", "s3cret")
	_ = admin.RevokeToken(t.Context(), alice, "s3cret")
	_, _, _ = admin.CreateToken(t.Context(), alice, "bob", "", time.Hour)
	g.LoginFailed(core.Credentials{User: "s3cret", Password: "s3cret", Token: "s3cret"}, nil)
	if log := g.log.String(); strings.Contains(log, "s3cret") || strings.Count(log, "administrative change") != 3 || !strings.Contains(log, "login failed") {
		t.Errorf("unexpected audit log:\n%s", log)
	}
}

func TestAuditSaysWhyATokenWasRejected(t *testing.T) {
	unknown := &core.RejectedToken{Reason: "unknown"}
	longIssuer := &core.RejectedToken{Reason: "issuer", Claim: strings.Repeat("i", 10_000)}
	for want, cause := range map[string]error{
		`"reason":"unknown","message"`:                                          unknown,
		`"reason":"expired","message"`:                                          &core.ExpiredToken{Rejection: unknown},
		`"reason":"issuer","claim":"` + strings.Repeat("i", maxNameBytes) + `"`: longIssuer,
	} {
		g := newTestGuard()
		g.LoginFailed(core.Credentials{Token: "s3cret"}, cause)
		if log := g.log.String(); !strings.Contains(log, want) || strings.Contains(log, "s3cret") {
			t.Errorf("want %s and no token in the audit log:\n%s", want, log)
		}
	}
}
