package auth

import (
	"crypto"
	"crypto/rand"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core"
)

func from(port int, cr core.Credentials) core.Credentials {
	cr.RemoteAddr = fmt.Sprint("192.0.2.1:", port)
	return cr
}

// wrongProof returns a failed SCRAM exchange. No two are alike, and none needs a key derivation.
func wrongProof(a *Accounts, user string) core.Credentials {
	key, _ := a.SCRAMKey(user, crypto.SHA256)
	return from(9, core.Credentials{User: user, SCRAM: &core.SCRAMProof{Hash: crypto.SHA256, Salt: key.Salt, Message: []byte(rand.Text())}})
}

// The brokers have seen no successful login, as after a restart.
func TestOneClientLocksNobodyOut(t *testing.T) {
	for name, wrong := range map[string]func(*Accounts) core.Credentials{
		"outdated password": func(*Accounts) core.Credentials { return from(9, core.Credentials{User: "alice", Password: "old"}) },
		"varying guesses":   func(a *Accounts) core.Credentials { return wrongProof(a, "alice") },
		"varying names":     func(a *Accounts) core.Credentials { return wrongProof(a, rand.Text()) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a := newCluster(t).withAlice(t)
				var client sync.WaitGroup
				defer client.Wait()
				client.Go(func() {
					for range 400 {
						if _, err := a.Authenticate(t.Context(), wrong(a)); err != errWrongPassword {
							t.Errorf("got %v", err)
						}
						time.Sleep(10 * time.Millisecond)
					}
				})
				time.Sleep(3 * time.Second)
				for port := range 100 {
					wantPrincipal(t, a, from(100+port, aliceLogin), "User:alice")
					wantPrincipal(t, a, from(100+port, adminLogin), core.Superuser)
					time.Sleep(130 * time.Millisecond)
				}
			})
		})
	}
}

func TestGuessingIsBounded(t *testing.T) {
	const period = time.Minute
	for name, tc := range map[string]struct {
		user func() string
		most int64
	}{
		"one user":   {func() string { return "alice" }, guessBurst + guessReserve + int64(period/guessInterval)},
		"many users": {rand.Text, sourceBurst + int64((period+verifyTimeout)/sourceInterval)},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a := newCluster(t).withAlice(t)
				wantPrincipal(t, a, from(1, aliceLogin), "User:alice")
				var verified atomic.Int64
				var guesses sync.WaitGroup
				for end := time.Now().Add(period); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
					guesses.Go(func() {
						if _, err := a.Authenticate(t.Context(), wrongProof(a, tc.user())); err == errWrongPassword {
							verified.Add(1)
						}
					})
				}
				wantPrincipal(t, a, from(1, aliceLogin), "User:alice")
				guesses.Wait()
				if n := verified.Load(); n > tc.most+1 {
					t.Errorf("%d guesses were verified, want at most %d", n, tc.most)
				}
			})
		})
	}
	if sourceOf("[2001:db8::1]:1") != sourceOf("[2001:db8::2]:2") {
		t.Error("addresses of one IPv6 network have separate budgets")
	}
}

func TestExhaustedBudgetHidesTheRightPassword(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newCluster(t).withAlice(t)
		wantPrincipal(t, a, from(9, aliceLogin), "User:alice") // the guesses share this connection
		var guesses sync.WaitGroup
		defer guesses.Wait()
		for range guessBurst + guessReserve {
			guesses.Go(func() { _, _ = a.Authenticate(t.Context(), wrongProof(a, "alice")) })
		}
		synctest.Wait()
		wantRejected(t, a, from(9, aliceLogin), errThrottled)
		wantPrincipal(t, a, from(9, adminLogin), core.Superuser)
		elsewhere := aliceLogin
		elsewhere.RemoteAddr = "192.0.2.2:1"
		wantPrincipal(t, a, elsewhere, "User:alice")
		time.Sleep(guessInterval)
		wantPrincipal(t, a, from(9, aliceLogin), "User:alice")
	})
}

// After a password change, every open SCRAM connection presents its old proof once more.
func TestOutdatedProofsAreFree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newCluster(t).withAlice(t)
		var proofs []core.Credentials
		for range 100 {
			proofs = append(proofs, wrongProof(a, "alice"))
		}
		wantErr(t, a.PutUser(t.Context(), root, "alice", "new"), nil)
		start := time.Now()
		for _, cr := range proofs {
			wantRejected(t, a, cr, errWrongPassword)
		}
		if took := time.Since(start); took > 0 {
			t.Errorf("the rejections took %v", took)
		}
	})
}

// A user can derive its stored key from its password and the salt that SCRAM reveals.
func TestDeletedUserMatchesNoCachedLogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newCluster(t).withAlice(t)
		wantPrincipal(t, a, from(1, aliceLogin), "User:alice")
		u, err := a.lookUp("alice")
		wantErr(t, err, nil)
		wantErr(t, a.DeleteUser(t.Context(), root, "alice"), nil)
		cr := core.Credentials{User: "alice", Password: string(u.SHA256.StoredKey) + aliceLogin.Password}
		wantRejected(t, a, from(1, cr), errWrongPassword)
		wantRejected(t, a, from(2, cr), errWrongPassword)
	})
}
