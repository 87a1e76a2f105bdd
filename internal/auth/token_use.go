package auth

import (
	"context"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
)

// The accounts record when each managed token was last used. Every broker can then warn before it
// expires, also after a restart and if only other brokers serve its client.
//
//  1. A login only updates this broker's memory.
//  2. The first login of a token in each hour wakes a goroutine, which stores all uses in one change.
//     Hours follow the clock, so the tokens of all busy clients share that change.
//  3. The goroutine then pauses, which bounds the changes however many tokens there are.
const (
	maxUsePeriod  = time.Hour
	usePeriods    = 16 // in the life of a token, at least
	useWritePause = time.Minute
)

// tokenUses has the logins that this broker has accepted.
type tokenUses struct {
	latest sync.Map      // by token ID: *atomic.Int64, in Unix seconds
	due    chan struct{} // has an element if a use may have to be stored
}

// record must be cheap, because it runs for every request.
func (u *tokenUses) record(t core.TokenInfo) {
	if !t.IsManaged() {
		return
	}
	v, ok := u.latest.Load(t.ID)
	if !ok {
		v, _ = u.latest.LoadOrStore(t.ID, new(atomic.Int64))
	}
	latest := v.(*atomic.Int64)
	now := time.Now().Unix()
	if latest.Load() == now {
		return
	}
	latest.Store(now)
	if isInLaterPeriod(t, time.Unix(now, 0)) {
		wait.Signal(u.due)
	}
}

func isInLaterPeriod(stored core.TokenInfo, use time.Time) bool {
	period := min(maxUsePeriod, stored.Life()/usePeriods)
	return use.Truncate(period).After(stored.LastUsed)
}

// current returns t with this broker's latest use, if that is later than the stored one.
func (u *tokenUses) current(t core.TokenInfo) core.TokenInfo {
	v, ok := u.latest.Load(t.ID)
	if !ok {
		return t
	}
	seconds := v.(*atomic.Int64).Load()
	if seconds > max(t.LastUsed.Unix(), 0) {
		t.LastUsed = time.Unix(seconds, 0).UTC()
	}
	return t
}

// run stores the uses until ctx ends.
func (u *tokenUses) run(ctx context.Context, s *store) {
	for {
		select {
		case <-u.due:
		case <-ctx.Done():
			return
		}
		u.forgetDeleted(s.copy.Load().snapshot) // a login has needed the copy
		if err := u.store(ctx, s); err != nil {
			s.cfg.Logger.Debug().Err(err).Msg("could not store the last use of tokens; retrying")
			wait.Signal(u.due)
		}
		if !wait.Sleep(ctx, useWritePause) {
			return
		}
	}
}

func (u *tokenUses) forgetDeleted(s *snapshot) {
	for id := range u.latest.Range {
		if _, exists := s.Tokens[id.(string)]; !exists {
			u.latest.Delete(id)
		}
	}
}

func (u *tokenUses) store(ctx context.Context, s *store) error {
	return s.change(ctx, func(d *document) error {
		if d.Unreviewed { // a write would keep a late repair from ending the review
			return ErrReviewRequired
		}
		updated := map[string]apiToken{}
		isDue := false // another broker may have stored a use of the same period
		for id, t := range d.Tokens {
			stored := t.TokenInfo
			t.TokenInfo = u.current(stored)
			updated[id] = t
			isDue = isDue || isInLaterPeriod(stored, t.LastUsed)
		}
		if isDue {
			maps.Copy(d.Tokens, updated)
		}
		return nil
	})
}
