// Package auth stores users, API tokens, ACLs and quotas, and authenticates clients.
//
// All accounts form one JSON document in a replicated log that no read API can name:
//
//  1. Every broker, replica or not, asks the log's leader for the document once per second and
//     keeps it in memory only. The leader responds only under its lease.
//  2. To make a change, a broker edits the current document and has the leader compare-and-swap it.
//     It then asks the live brokers to refresh before it responds.
//  3. A broker without a copy confirmed within MaxStaleness denies everyone but the superuser,
//     whose password comes from a local file.
//  4. If the end of the log is lost, the last readable document may lack a revocation. The leader
//     marks it for review, and brokers serve only the superuser until it is approved.
//
// The topic catalog's merged view would not do: it cannot tell whether it is complete and current,
// and a missing deny or revocation must not go unnoticed. Whole documents also make every change
// atomic and let plain retention bound the log.
package auth

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/metric"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// Log reads a log that this broker leads. Info and Read include records of earlier generations
// that are still missing locally, provided that Begin succeeds.
type Log interface {
	Begin(log topology.LogID) (topology.Offset, bool)
	Info(log topology.LogID) data.LogInfo
	HighWatermark(log topology.LogID) topology.Offset // unlike in Info, may exceed the local end
	Read(log topology.LogID, from topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error)
	Lost(log topology.LogID, at topology.Offset) (to topology.Offset, lost bool)
}

// Appender commits records to a log that this broker leads and returns their first offset.
type Appender interface {
	Append(ctx context.Context, log topology.LogID, start token.Token, records []recordbatch.Record) (topology.Offset, error)
}

// Cluster locates and calls brokers.
type Cluster interface {
	// Serve fails unless this broker leads the range of start under a valid lease.
	Serve(start token.Token) (topology.Version, error)
	Leader(start token.Token) (topology.Ordinal, error)
	Replicas() []topology.Ordinal
	Live() []topology.Ordinal
	call.Transport
}

// Issuer verifies JWTs.
type Issuer interface {
	Verify(ctx context.Context, jwt string) (core.VerifiedJWT, error)
	Run(ctx context.Context)
}

// Config configures Accounts.
type Config struct {
	Enabled           bool // if false, the broker only serves the log to its peers
	Optional          bool // anonymous callers may do everything except manage accounts
	AdminPasswordFile string
	MaxStaleness      time.Duration
	Issuer            Issuer // nil rejects JWTs
	// Authorize checks a caller's permission on the cluster, according to Accounts.Policy.
	Authorize func(core.Caller, core.Operation) error

	// EarliestTime returns the earliest current time by the clocks of a recent period. It may be nil.
	EarliestTime func(period time.Duration) time.Time

	Self       topology.Ordinal
	Log        Log
	Appender   Appender
	Cluster    Cluster
	Logger     zerolog.Logger
	Registerer prometheus.Registerer // may be nil
}

// deletionTime returns the time up to which expired API tokens may be deleted. A clock that is ahead
// rejects tokens, but they work again once it is corrected.
func (c *Config) deletionTime() time.Time {
	if c.EarliestTime == nil {
		return time.Now()
	}
	return c.EarliestTime(clockRepairTime)
}

// clockRepairTime is how long an operator may take to correct a clock that rejects valid tokens.
const clockRepairTime = 7 * 24 * time.Hour

func (c *Config) errDisabled() error {
	return fmt.Errorf("%w: authentication is off on broker %d; set SKEIN_AUTH to optional or required on all brokers", topology.ErrConflict, c.Self)
}

// Accounts implements core.Authenticator and core.SecurityAdmin.
type Accounts struct {
	authenticator
	manager
	cfg   *Config
	store *store
}

// New reads the superuser's password. It contacts neither peers nor the issuer.
func New(cfg Config) (*Accounts, error) {
	s := newStore(&cfg)
	a := &Accounts{
		cfg: &cfg, store: s,
		authenticator: authenticator{
			store: s, issuer: cfg.Issuer, logins: newLogins(), superuser: superuser{path: cfg.AdminPasswordFile},
			uses: tokenUses{due: make(chan struct{}, 1)},
		},
	}
	a.manager = manager{s, &a.authenticator}
	a.registerMetrics(cfg.Registerer)
	if cfg.Enabled {
		if err := a.superuser.load(); err != nil {
			return nil, err
		}
	}
	return a, nil
}

// Run keeps the accounts, the superuser's password and the issuer's keys current until ctx ends.
func (a *Accounts) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	if a.cfg.Enabled {
		wg.Go(func() { a.store.run(ctx) })
		wg.Go(func() { a.uses.run(ctx, a.store) })
		wg.Go(func() { a.superuser.watch(ctx, a.cfg.Logger) })
		if a.issuer != nil {
			wg.Go(func() { a.issuer.Run(ctx) })
		}
	}
	<-ctx.Done()
	wg.Wait()
	return nil
}

// Calls returns the peer call handlers by name.
func (a *Accounts) Calls() call.Handlers { return a.store.calls.Calls() }

// Ready fails until the accounts have been loaded once.
func (a *Accounts) Ready() error {
	if a.cfg.Enabled && a.store.copy.Load() == nil {
		return errNotLoaded
	}
	return nil
}

// Serving returns nil if this broker can serve principals other than the superuser, and otherwise
// the reason, which matches topology.ErrUnavailable.
func (a *Accounts) Serving() error {
	if !a.cfg.Enabled {
		return nil
	}
	_, err := a.store.current()
	return err
}

func (a *Accounts) registerMetrics(reg prometheus.Registerer) {
	with := metric.With(reg)
	with.Flag("skein_accounts_stale", "1 while this broker serves only admin because it has no current copy of the users and ACLs.", func() bool { return isAny(a.Serving(), errNotLoaded, errStale) })
	with.Flag("skein_accounts_review_required", "1 while this broker serves only admin because account changes may be lost.", func() bool { return isAny(a.Serving(), ErrReviewRequired) })
	a.expiredLogins = newExpiredLogins(with)
	if reg != nil {
		reg.MustRegister(expiryCollector{&a.authenticator})
	}
}

// Policy returns the ACLs and quotas without blocking. The pointer changes only with the accounts.
// The error matches topology.ErrUnavailable.
func (a *Accounts) Policy() (*core.Policy, error) {
	s, err := a.store.current()
	switch {
	case err == nil:
		return &s.policy, nil
	case a.cfg.Optional:
		return &openPolicy, nil
	}
	return nil, err
}

// IsUser reports whether a principal is known to have an account, as opposed to a certificate or an
// external identity.
func (a *Accounts) IsUser(principal string) bool {
	name, ok := strings.CutPrefix(principal, userPrefix)
	s, err := a.store.current()
	if !ok || err != nil {
		return false
	}
	_, ok = s.Users[name]
	return ok
}
