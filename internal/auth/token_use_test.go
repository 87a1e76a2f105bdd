package auth

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

const day = 24 * time.Hour

// newClusterStoringUses returns brokers that refresh only after a change, so that weeks of
// virtual time cost nothing.
func newClusterStoringUses(t *testing.T) *fakeCluster {
	c := newCluster(t, func(cfg *Config) {
		cfg.MaxStaleness = maxTokenTTL
		cfg.Registerer = prometheus.NewRegistry()
	})
	c.withAlice(t)
	for _, b := range c.brokers {
		go b.uses.run(t.Context(), b.store)
	}
	return c
}

// metricOf returns the value of a series with the given life, if it has that label, or -1 if it is absent.
func metricOf(t *testing.T, a *Accounts, name, life string) float64 {
	t.Helper()
	families, err := a.cfg.Registerer.(*prometheus.Registry).Gather()
	wantErr(t, err, nil)
	for _, family := range families {
		for _, m := range family.Metric {
			hasLife := len(m.Label) == 0 || m.Label[0].GetValue() == life
			if family.GetName() == name && hasLife {
				return m.GetGauge().GetValue() + m.GetCounter().GetValue()
			}
		}
	}
	return -1
}

func createToken(t *testing.T, a *Accounts, ttl time.Duration) (core.TokenInfo, core.Credentials) {
	t.Helper()
	info, secret, err := a.CreateToken(t.Context(), root, "alice", "", ttl)
	wantErr(t, err, nil)
	return info, core.Credentials{Token: secret}
}

// The client uses one broker, and another one warns. That knows only the accounts, as after a restart.
func TestWarningBeforeATokenExpires(t *testing.T) {
	const never = -1
	for name, tc := range map[string]struct {
		life, every, until time.Duration // the token is used at this interval, up to this age
		warning            time.Duration // how long before its expiry it is reported
	}{
		"daily":                {30 * day, day, 30 * day, 7 * day},
		"weekly":               {30 * day, 7 * day, 30 * day, 7 * day},
		"monthly":              {365 * day, 30 * day, 365 * day, 7 * day},
		"daily for two days":   {2 * day, day, 2 * day, 12 * time.Hour},
		"short-lived":          {time.Hour, time.Minute, time.Hour, 15 * time.Minute},
		"unused":               {30 * day, day, 0, never},
		"replaced":             {30 * day, day, 15 * day, never},
		"short-lived replaced": {time.Hour, time.Minute, 30 * time.Minute, never},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newClusterStoringUses(t)
				info, login := createToken(t, c.brokers[1], tc.life)
				step := min(tc.every, 6*time.Hour)
				for age := time.Duration(0); age < tc.life; age += step {
					if age%tc.every == 0 && age < tc.until {
						wantPrincipal(t, c.brokers[1], login, "User:alice")
					}
					synctest.Wait()
					got := metricOf(t, c.brokers[2], "skein_tokens_expiring", lifeLabel(info)) == 1
					if want := tc.life-age <= tc.warning; got != want {
						t.Fatalf("at the age of %v, the warning is %t", age, got)
					}
					expiry := metricOf(t, c.brokers[2], "skein_token_expiry_timestamp_seconds", "")
					if got && expiry != float64(info.Expires.Unix()) {
						t.Fatalf("the next expiry is %v, want %v", expiry, info.Expires.Unix())
					}
					time.Sleep(step)
				}
			})
		})
	}
}

func TestBusyTokensShareOneChangeAnHour(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClusterStoringUses(t)
		_, login := createToken(t, c.brokers[1], 0)
		_, key := createSQSKey(t, c.brokers[1], 0)
		before := c.HighWatermark(logID)
		const hours = 3
		for range hours * 60 {
			for _, b := range c.brokers {
				wantPrincipal(t, b, login, "User:alice")
				wantPrincipal(t, b, signedBy(key), "User:alice")
			}
			time.Sleep(time.Minute)
		}
		// The first login of an hour may be stored before the other token's.
		if changes := c.HighWatermark(logID) - before; changes < hours || changes > 2*hours {
			t.Errorf("%d hours took %d changes", hours, changes)
		}
	})
}

func TestUseIsStoredAfterAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClusterStoringUses(t)
		info, key := createSQSKey(t, c.brokers[1], 0)
		c.setLeaseErr(topology.ErrUnavailable)
		wantPrincipal(t, c.brokers[1], signedBy(key), "User:alice")
		time.Sleep(changeTimeout)
		synctest.Wait()
		c.setLeaseErr(nil)
		time.Sleep(2 * useWritePause)
		if got := metricOf(t, c.brokers[2], "skein_token_expiry_timestamp_seconds", ""); got != float64(info.Expires.Unix()) {
			t.Errorf("the next expiry is %v", got)
		}
	})
}

func TestStoredTokensWithoutCreationTimeCountAsInUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClusterStoringUses(t)
		const secret = "skein_aaaaaaaaaaaaaaaa_BBBBBBBBBBBBBBBBBBBBBBBBBB"
		c.load(t, `{"users":{"alice":`+storedUser+`},"tokens":{"aaaaaaaaaaaaaaaa":{"id":"aaaaaaaaaaaaaaaa","user":"alice",`+
			`"expires":"2000-01-31T00:00:00Z","sha256":"hFBNOKolpWYCU+GNE/sjjublEoj3SpGeeF/8LeMCukc="}}}`)
		time.Sleep(24 * day)
		if got := metricOf(t, c.brokers[2], "skein_tokens_expiring", longLife); got != 1 {
			t.Errorf("%v unused tokens are reported, want 1", got)
		}
		wantPrincipal(t, c.brokers[1], core.Credentials{Token: secret}, "User:alice")
	})
}

func TestOnlyItsHolderLearnsThatATokenHasExpired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newClusterStoringUses(t).brokers[1]
		named := func(cr core.Credentials) string {
			_, err := a.Authenticate(t.Context(), cr)
			wantErr(t, err, topology.ErrUnauthenticated)
			if expired, ok := errors.AsType[*core.ExpiredToken](err); ok {
				return expired.ID
			}
			return ""
		}
		token, login := createToken(t, a, 0)
		keyInfo, key := createSQSKey(t, a, 0)
		time.Sleep(60 * day)
		for range maxExpiredTokens + 2 { // neither changes nor short-lived tokens displace them
			createToken(t, a, time.Second)
			time.Sleep(time.Second)
		}
		if named(login) != token.ID || named(signedBy(key)) != keyInfo.ID {
			t.Error("an expired token is not named")
		}
		guess := core.SQSKey{AccessKeyID: key.AccessKeyID[:18] + strings.Repeat("A", 26)}
		if named(core.Credentials{Token: login.Token + "x"}) != "" || named(signedBy(guess)) != "" {
			t.Error("a wrong secret reveals the token")
		}
		if got := metricOf(t, a, "skein_token_expired_logins_total", longLife); got != 2 {
			t.Errorf("%v expired logins are counted, want 2", got)
		}
		if stored := len(a.store.copy.Load().Tokens); stored > maxExpiredTokens+2 {
			t.Errorf("%d tokens are stored", stored)
		}

		time.Sleep(expiredTokenMemory)
		createToken(t, a, 0)
		if named(login) != "" {
			t.Error("an expired token is kept forever")
		}
	})
}
