package backup

import (
	"context"
	"crypto/rand"
	"fmt"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// createRetry is the pause before Create asks for another cut. It gives up after warnAfter.
const createRetry = time.Second

type (
	// ticket names an attempt of a driver. The zero ticket asks for a new one.
	ticket struct {
		Driver  string `json:"driver,omitempty"`
		Attempt int64  `json:"attempt,omitempty"`
	}
	createResponse struct {
		ticket
		Cut   *cut.Info `json:"cut,omitempty"` // it or Error is set once the attempt has ended
		Error string    `json:"error,omitempty"`
	}
)

// demand holds the requests for a cut. One attempt serves all that arrived before it began.
type demand struct {
	id   string // of this process
	wake chan struct{}

	mu            sync.Mutex
	begun, wanted int64          // attempts
	last          createResponse // of the latest wanted attempt that has ended
}

func newDemand() *demand { return &demand{id: rand.Text(), wake: make(chan struct{}, 1)} }

func (d *demand) poll(t ticket) createResponse {
	d.mu.Lock()
	defer d.mu.Unlock()
	if t.Driver != d.id {
		d.wanted = d.begun + 1
		t = ticket{d.id, d.wanted}
		wait.Signal(d.wake)
	}
	if d.last.Attempt >= t.Attempt {
		return d.last
	}
	return createResponse{ticket: t}
}

// begin counts an attempt, and reports whether anybody waits for it.
func (d *demand) begin() (wanted bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.begun++
	return d.wanted >= d.begun
}

// end records the result of a wanted attempt.
func (d *demand) end(info cut.Info, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.last = (createResponse{ticket: ticket{d.id, d.begun}, Cut: &info}); err != nil {
		d.last.Cut, d.last.Error = nil, err.Error()
	}
}

// Create takes a cut that begins after the call. It returns once that cut is stored and consistent,
// and an audit has found all of its objects.
func (s *Service) Create(ctx context.Context) (cut.Info, error) {
	var r createResponse
	for giveUp := time.Now().Add(warnAfter); ; {
		var err error
		pause := retryInterval
		switch r, err = s.create.AtLeader(ctx, call.Read, s.driver, r.ticket); {
		case err != nil:
			return cut.Info{}, err
		case r.Cut != nil:
			return *r.Cut, nil
		case r.Error != "" && time.Now().After(giveUp):
			return cut.Info{}, fmt.Errorf("%w: %s", topology.ErrUnavailable, r.Error)
		case r.Error != "":
			r, pause = createResponse{}, createRetry
		}
		if !wait.Sleep(ctx, pause) {
			return cut.Info{}, ctx.Err()
		}
	}
}
