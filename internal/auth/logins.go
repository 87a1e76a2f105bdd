package auth

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/netip"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"
)

const (
	// Different passwords for one user from one address. Failures are delayed after guessBurst, and
	// attempts are rejected after guessReserve more.
	guessBurst    = 20
	guessReserve  = 10
	guessInterval = time.Second

	// Failed verifications from one address, for all users together.
	sourceBurst    = 100
	sourceInterval = 50 * time.Millisecond
	maxWaiting     = 256 // attempts at one address, above which new user names are rejected

	rememberedAttempts = 8                // for one user and address, besides the right password
	verifyTimeout      = 10 * time.Second // longest wait for a turn
)

var (
	errWrongPassword = fmt.Errorf("%w: wrong user name or password", topology.ErrUnauthenticated)
	errThrottled     = &core.Throttled{Limit: "failed login limit", RetryAfter: guessInterval}
	errLoginsBusy    = &core.Throttled{Limit: "concurrent login limit", RetryAfter: time.Second}
)

// logins checks passwords, caches the results and limits guessing. No rule relies on an earlier
// success or on whether the user exists, so all of them hold right after a restart.
//
//  1. A connection that has presented the right password is not limited until it presents another
//     one, as a second client of a reverse proxy may.
//  2. Each user has a budget at each address, and each different password costs one token. Repeating
//     a password is free and needs no key derivation, so an outdated one harms nobody.
//  3. When the budget runs low, failures are reported late. A client that waits for its response
//     therefore never exhausts it. This covers SCRAM, whose wrong proofs all differ.
//  4. An exhausted budget rejects that user's right password too. If a cache hit bypassed the limit,
//     an attacker could guess at the speed of the cache.
//  5. An address verifies one password at a time, in order of arrival, and pauses after a failure
//     once it has used its burst. This bounds the CPU time and the guesses across all user names.
//     It delays other users at the address, where a shared budget would reject them.
type logins struct {
	connections cache[connectionKey, digest]
	deriving    *semaphore.Weighted // leaves CPU for authenticated clients

	mu      sync.Mutex // guards the values in both caches
	sources cache[netip.Prefix, *source]
	clients cache[clientKey, *client]
}

type connectionKey struct{ addr, user string }

type source struct {
	turn     *semaphore.Weighted
	failures *rate.Limiter
	waiting  int
}

type clientKey struct {
	source netip.Prefix
	user   digest // names are unvalidated, and may be long
}

type client struct {
	budget *rate.Limiter
	right  digest
	paid   []*attempt // oldest first
}

// attempt is one password that was charged to a budget. The fingerprint is salted with the stored
// key, so a password change invalidates the caches, and the timing of a comparison reveals nothing.
type attempt struct {
	fingerprint digest
	wrong       bool // false until verified
}

func newLogins() *logins {
	return &logins{deriving: semaphore.NewWeighted(int64(max(1, runtime.GOMAXPROCS(0)/2)))}
}

// fingerprintOf hashes the stored key and the secret in cr. The key's length comes first. Otherwise a
// deleted user, whose decoy has no key, could match a cached login by sending the old key as part of
// the secret.
func fingerprintOf(u *user, cr *core.Credentials) digest {
	v, _ := u.passwordVerifier()
	if cr.SCRAM != nil {
		v = u.verifier(cr.SCRAM.Hash)
	}
	var buf [160]byte
	b := append(append(buf[:0], byte(len(v.StoredKey))), v.StoredKey...)
	if cr.SCRAM != nil {
		return sha256.Sum256(append(b, u.clientKey(cr.SCRAM)...))
	}
	return sha256.Sum256(append(b, cr.Password...))
}

func (l *logins) check(ctx context.Context, u *user, cr core.Credentials) error {
	fingerprint := fingerprintOf(u, &cr)
	known, _ := l.connections.get(connectionKey{cr.RemoteAddr, cr.User})
	if known == fingerprint {
		return nil
	}
	conn := connectionKey{cr.RemoteAddr, strings.Clone(cr.User)} // the name may share memory with the password
	loggedIn := known != digest{}
	if loggedIn {
		l.connections.put(conn, digest{})
	}
	err := l.verify(ctx, *u, cr, fingerprint, loggedIn)
	if err == nil {
		l.connections.put(conn, fingerprint)
	}
	return err
}

// verify applies rules 2 to 5. A connection that was logged in is not delayed, so that it notices
// a password change at once.
func (l *logins) verify(ctx context.Context, u user, cr core.Credentials, fingerprint digest, loggedIn bool) error {
	s, c, a, err := l.enter(clientKey{sourceOf(cr.RemoteAddr), sha256.Sum256([]byte(cr.User))}, fingerprint)
	if a == nil {
		return err
	}
	err = l.derive(ctx, s, c, a, loggedIn, func() bool { return u.accepts(&cr) })
	l.mu.Lock()
	s.waiting--
	l.mu.Unlock()
	if deficit := guessReserve - c.budget.Tokens(); err == errWrongPassword && deficit > 0 && !loggedIn {
		wait.Sleep(ctx, time.Duration(deficit*float64(guessInterval)))
	}
	return err
}

// enter charges a password to its budget and counts it as waiting. It returns a nil attempt if the
// result is already known.
func (l *logins) enter(key clientKey, fingerprint digest) (*source, *client, *attempt, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s, ok := l.sources.get(key.source)
	if !ok {
		s = &source{turn: semaphore.NewWeighted(1), failures: rate.NewLimiter(rate.Every(sourceInterval), sourceBurst)}
		l.sources.put(key.source, s)
	}
	c, ok := l.clients.get(key)
	if !ok {
		if s.waiting >= maxWaiting { // a flood of names must not evict the budgets of others
			return nil, nil, nil, errLoginsBusy
		}
		c = &client{budget: rate.NewLimiter(rate.Every(guessInterval), guessBurst+guessReserve)}
		l.clients.put(key, c)
	}
	i := slices.IndexFunc(c.paid, func(a *attempt) bool { return a.fingerprint == fingerprint })
	switch {
	case i >= 0 && c.paid[i].wrong:
		return nil, nil, nil, errWrongPassword
	case c.budget.Tokens() < 1:
		return nil, nil, nil, errThrottled
	case fingerprint == c.right:
		return nil, nil, nil, nil
	case i < 0:
		c.budget.Allow()
		if len(c.paid) == rememberedAttempts {
			c.paid = slices.Delete(c.paid, 0, 1)
		}
		i, c.paid = len(c.paid), append(c.paid, &attempt{fingerprint: fingerprint})
	}
	s.waiting++
	return s, c, c.paid[i], nil
}

// derive waits for a turn and verifies a. Disconnecting does not end the wait or the pause, because
// a client could evade rule 5 that way.
func (l *logins) derive(ctx context.Context, s *source, c *client, a *attempt, skipQueue bool, accepts func() bool) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), verifyTimeout)
	defer cancel()
	if !skipQueue {
		if s.turn.Acquire(ctx, 1) != nil {
			return errLoginsBusy
		}
		defer s.turn.Release(1)
	}
	if l.deriving.Acquire(ctx, 1) != nil {
		return errLoginsBusy
	}
	l.mu.Lock()
	right, wrong := a.fingerprint == c.right, a.wrong // an equal attempt may have finished meanwhile
	l.mu.Unlock()
	fresh := !right && !wrong
	if fresh {
		right = accepts()
		l.mu.Lock()
		if a.wrong = !right; right {
			c.right = a.fingerprint
		}
		l.mu.Unlock()
	}
	l.deriving.Release(1)
	if right {
		return nil
	}
	if fresh && !skipQueue {
		time.Sleep(s.failures.Reserve().Delay()) // at most sourceInterval, as only the turn's holder reserves
	}
	return errWrongPassword
}

// sourceOf returns the IPv4 address or the IPv6 /64 network. Unparsable addresses share one source.
func sourceOf(remoteAddr string) netip.Prefix {
	addrPort, _ := netip.ParseAddrPort(remoteAddr)
	addr := addrPort.Addr().Unmap()
	source, _ := addr.Prefix(min(64, addr.BitLen()))
	return source
}
