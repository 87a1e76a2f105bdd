package notify

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/lag"
)

// remembered is an incident as the memo of a lease has it.
type remembered struct {
	Cluster string          `json:"cluster"`
	Group   string          `json:"group"`
	ID      string          `json:"id,omitempty"`
	Start   time.Time       `json:"start,omitzero"`
	Told    map[string]told `json:"told"` // by the name of the notifier
}

// memoTimeout bounds one use of a memo.
const memoTimeout = 5 * time.Second

// recall takes over what was told by whoever held the lease before.
func (r *Router) recall(ctx context.Context, memo lag.Memo) error {
	ctx, cancel := context.WithTimeout(ctx, memoTimeout)
	defer cancel()
	b, err := memo.Read(ctx)
	if err != nil {
		return err
	}
	var list []remembered
	if len(b) > 0 {
		if err := json.Unmarshal(b, &list); err != nil {
			r.cfg.Logger.Warn().Err(err).Msg("invalid incident state; open alerts will be resent")
		}
	}
	clear(r.incidents)
	for _, i := range list {
		if i.Told == nil {
			i.Told = map[string]told{}
		}
		r.incidents[key{i.Cluster, i.Group}] = &incident{id: i.ID, start: i.Start, told: i.Told, failed: map[*Route]bool{}}
	}
	r.noted = b
	return nil
}

// note writes down what was told, if that has changed.
func (r *Router) note(ctx context.Context, memo lag.Memo) {
	list := []remembered{}
	for k, i := range r.incidents {
		if len(i.told) > 0 {
			list = append(list, remembered{k.cluster, k.group, i.id, i.start, i.told})
		}
	}
	slices.SortFunc(list, func(a, b remembered) int {
		return cmp.Or(cmp.Compare(a.Cluster, b.Cluster), cmp.Compare(a.Group, b.Group))
	})
	b, err := json.Marshal(list)
	if err == nil && bytes.Equal(b, r.noted) || len(list) == 0 && len(r.noted) == 0 {
		return
	}
	if err == nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), memoTimeout) // what was sent last counts too
		defer cancel()
		err = memo.Write(ctx, b)
	}
	if err != nil {
		r.cfg.Logger.Warn().Err(err).Msg("cannot save incident state; another monitor may resend alerts")
		return
	}
	r.noted = b
}

// Alone is the lease of the only monitor. It remembers what was told in File, over a restart too, if it is named, and else in memory.
type Alone struct {
	File string
	told []byte
}

// Hold implements lag.Lease.
func (a *Alone) Hold(ctx context.Context, work func(held context.Context, memo lag.Memo)) error {
	work(ctx, a)
	return ctx.Err()
}

// Read implements lag.Memo.
func (a *Alone) Read(context.Context) ([]byte, error) {
	if a.File == "" {
		return a.told, nil
	}
	b, err := os.ReadFile(a.File)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return b, err
}

// Write implements lag.Memo.
func (a *Alone) Write(_ context.Context, b []byte) error {
	if a.File == "" {
		a.told = b
		return nil
	}
	if err := lag.WriteFile(a.File, b); err != nil {
		return fmt.Errorf("save incident state: %w", err)
	}
	return nil
}
