package auth

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/netip"
	"runtime"
	"strings"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"
)

const (
	failureBurst    = 20
	failureInterval = time.Second
	deriveTimeout   = 5 * time.Second // longest wait for a turn at the key derivation
)

var (
	errWrongPassword = fmt.Errorf("%w: wrong user name or password", topology.ErrUnauthenticated)
	errThrottled     = &core.Throttled{Limit: "failed login limit", RetryAfter: failureInterval}
)

// logins checks passwords, caches successes and limits failures.
//
//  1. A connection that has presented the right password is not limited until it presents another
//     one, as a second client of a reverse proxy may.
//  2. A user that has logged in from an address has its own failure budget there, so other clients
//     behind the same proxy do not lock it out. Nor does one that repeats an outdated password.
//  3. All other attempts share the budget of their address.
//
// An exhausted budget rejects the right password too. If a cache hit bypassed the limit, an attacker
// could guess at the speed of the cache.
type logins struct {
	connections cache[connectionKey, digest]
	deriving    *semaphore.Weighted // leaves CPU for authenticated clients

	mu      sync.Mutex // makes checking and charging a budget atomic
	sources cache[netip.Prefix, *rate.Limiter]
	clients cache[clientKey, *knownClient]
}

type connectionKey struct{ addr, user string }

type clientKey struct {
	source netip.Prefix
	user   string
}

type knownClient struct {
	right, lastWrong digest
	budget           *rate.Limiter
}

// attempt is one presented password. The fingerprint is salted with the stored key, so a password
// change invalidates the caches, and the timing of a comparison reveals nothing.
type attempt struct {
	clientKey
	fingerprint digest
}

type verdict int

const (
	unverified verdict = iota
	right
	wrong
)

func newLogins() *logins {
	return &logins{deriving: semaphore.NewWeighted(int64(max(1, runtime.GOMAXPROCS(0)/2)))}
}

func newBudget() *rate.Limiter { return rate.NewLimiter(rate.Every(failureInterval), failureBurst) }

func (l *logins) check(ctx context.Context, u *user, cr core.Credentials) error {
	var buf [128]byte
	secret := append(append(buf[:0], u.SHA256.StoredKey...), cr.Password...)
	if cr.SCRAM != nil {
		secret = append(secret, u.clientKey(cr.SCRAM)...)
	}
	fingerprint := sha256.Sum256(secret)
	known, exempt := l.connections.get(connectionKey{cr.RemoteAddr, cr.User})
	if known == fingerprint {
		return nil
	}
	name := strings.Clone(cr.User) // may share memory with the password
	if exempt {
		l.connections.put(connectionKey{cr.RemoteAddr, name}, digest{})
	}
	err := l.verify(ctx, u, cr, attempt{clientKey{sourceOf(cr.RemoteAddr), name}, fingerprint})
	if err == nil {
		l.connections.put(connectionKey{cr.RemoteAddr, name}, fingerprint)
	}
	return err
}

func (l *logins) verify(ctx context.Context, u *user, cr core.Credentials, a attempt) error {
	if done, err := l.settle(a, unverified); done {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, deriveTimeout)
	defer cancel()
	if l.deriving.Acquire(ctx, 1) != nil {
		return &core.Throttled{Limit: "concurrent login limit", RetryAfter: time.Second}
	}
	defer l.deriving.Release(1)
	if done, err := l.settle(a, unverified); done { // earlier attempts finished during the wait
		return err
	}
	v := wrong
	if cr.SCRAM != nil && u.hasProof(cr.SCRAM) || cr.SCRAM == nil && u.hasPassword(cr.Password) {
		v = right
	}
	_, err := l.settle(a, v)
	return err
}

// settle applies the rules above. It reports false if the result needs the key derivation.
func (l *logins) settle(a attempt, v verdict) (done bool, _ error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	budget, ok := l.sources.get(a.source)
	if !ok {
		budget = newBudget()
		l.sources.put(a.source, budget)
	}
	client, known := l.clients.get(a.clientKey)
	if known && a.fingerprint != client.lastWrong {
		budget = client.budget
	}
	switch {
	case budget.Tokens() < 1:
		return true, errThrottled
	case known && a.fingerprint == client.right:
		return true, nil
	case v == right:
		l.clients.put(a.clientKey, &knownClient{right: a.fingerprint, budget: newBudget()})
		return true, nil
	case v == wrong:
		budget.Allow()
		if known {
			client.lastWrong = a.fingerprint
		}
		return true, errWrongPassword
	}
	return false, nil
}

// sourceOf returns the IPv4 address or the IPv6 /64 network. Unparsable addresses share one source.
func sourceOf(remoteAddr string) netip.Prefix {
	addrPort, _ := netip.ParseAddrPort(remoteAddr)
	addr := addrPort.Addr().Unmap()
	source, _ := addr.Prefix(min(64, addr.BitLen()))
	return source
}
