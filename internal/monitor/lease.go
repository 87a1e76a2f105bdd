package monitor

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/google/uuid"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/lag"
)

// skeinLease is a lease in partition 0 of a topic. It implements [lag.Lease], for one call of Hold at a time.
//
// Monitors write claims there, and each claim names the offset that it is meant for. One that lies elsewhere does not count: another record came first,
// which its writer had not read. So all agree on the last claim that counts, whatever is lost, late or written twice. Its monitor holds the lease for two
// thirds of timeout from the moment at which it sent the claim, and claims again long before. Others wait until they have read nothing new for all of timeout.
//
// Membership of a group would not do: the owner of a partition may change whenever a member comes, and who is silent stays for as long as a setting of the
// brokers says.
type skeinLease struct {
	api     *apiclient.Client
	topic   string
	timeout time.Duration
	step    time.Duration // between two claims of the holder, and the most that one request may take
	log     zerolog.Logger
}

func newSkeinLease(s SkeinLeaseSettings, log zerolog.Logger) (*skeinLease, error) {
	var errs lag.SettingErrors
	l := &skeinLease{topic: cmp.Or(s.Topic, "monitor-lease"), log: log.With().Str("component", "lag-lease").Logger()}
	errs.Add("topic", topology.CheckTopicName(l.topic, false))
	l.timeout = errs.Duration("timeout", s.Timeout, 15*time.Second)
	l.step = min(l.timeout/5, 3*time.Second)
	var err error
	l.api, err = newAPIClient(s.Brokers, s.TLS, s.Auth, apiclient.Config{Timeout: l.step})
	return l, errors.Join(append(errs, err)...)
}

// Hold implements [lag.Lease].
func (l *skeinLease) Hold(ctx context.Context, work func(held context.Context, memo lag.Memo)) error {
	defer l.api.Close()
	t := &tenure{skeinLease: l, me: uuid.NewString(), calls: make(chan func())}
	t.forget()
	var until time.Time
	for failing := false; until.IsZero(); {
		err := t.read(ctx, l.step/2)
		if err == nil && t.free() {
			until, err = t.claim(ctx, false)
		}
		if err != nil && ctx.Err() == nil && !failing {
			l.log.Warn().Err(err).Msg("cannot acquire notifier lease from Skein; retrying")
		}
		if failing = err != nil; failing && !wait.Sleep(ctx, l.step) {
			return ctx.Err()
		}
	}
	l.log.Info().Msg("notifier lease acquired")
	held, lose := context.WithCancel(ctx)
	defer lose()
	expiry := time.AfterFunc(time.Until(until), lose)
	defer expiry.Stop()
	worked := make(chan struct{})
	go func() {
		defer close(worked)
		defer lose()
		work(held, t)
	}()
	tick := time.Tick(l.step)
	for working := true; working; {
		select {
		case <-worked:
			working = false
		case call := <-t.calls:
			call()
		case <-tick:
			if held.Err() != nil {
				continue // the work is about to return
			}
			err := t.read(held, 0)
			if t.holder != t.me {
				lose() // it was taken while this process or its clock stood still, or the topic is gone
				continue
			}
			if err == nil {
				until, err = t.claimAgain(held)
			}
			if err == nil && !until.IsZero() {
				expiry.Reset(time.Until(until))
			}
		}
	}
	t.giveBack(ctx)
	l.log.Info().Msg("notifier lease released")
	return nil
}

// claim is a record of the topic.
type claim struct {
	Monitor string `json:"monitor"`
	At      int64  `json:"at"`             // the offset that it is meant for
	Over    bool   `json:"over,omitempty"` // the monitor gives the lease back

	Memo  json.RawMessage `json:"memo,omitempty"`  // what the monitor leaves to the next one
	Noted int64           `json:"noted,omitempty"` // the offset of the last claim with a memo; 0: none, as the first claim has none
}

// tenure is what one call of Hold knows of the topic.
type tenure struct {
	*skeinLease
	me     string
	holder string    // who made the last claim that counts; empty: not known
	over   bool      // and gave it back
	heard  time.Time // when that was read, or the first record
	next   int64     // the offset to read next; -1: not known
	end    int64     // there are records up to here at least
	noted  int64     // of the last claim that counts
	wrote  time.Time // when this monitor wrote that claim

	calls chan func() // what the work asks for, to be done by Hold
}

// forget begins anew. As somebody may hold the lease, the whole timeout has to pass after the first read.
func (t *tenure) forget() { t.holder, t.over, t.next, t.end, t.noted = "", false, -1, 0, 0 }

func (t *tenure) free() bool {
	return t.next >= t.end && (t.over || t.holder == t.me || time.Since(t.heard) >= t.timeout)
}

// read takes in what is new, and waits for it.
func (t *tenure) read(ctx context.Context, wait time.Duration) error {
	from := fmt.Sprintf("offset=%d", t.next)
	if t.next < 0 {
		from = "last=1000" // where many claim at the same time, and late, the last ones may not count
		topic := apiclient.NewTopic{Name: t.topic, Partitions: 1, Config: map[string]any{"retentionMs": 3600000, "segmentMs": 3600000}}
		if _, _, err := t.api.CreateTopic(ctx, topic); err != nil && apiclient.StatusOf(err) != http.StatusConflict {
			return err // an existing topic with other settings is acceptable
		}
	}
	page, err := t.page(ctx, fmt.Sprintf("%s&wait=%dms", from, wait.Milliseconds()))
	if status := apiclient.StatusOf(err); status == http.StatusNotFound || status == http.StatusRequestedRangeNotSatisfiable {
		t.forget() // the topic was deleted
	}
	if err != nil {
		return err
	}
	if t.next < 0 {
		t.heard = time.Now() // somebody may have claimed just before the record that was read
	}
	for _, r := range page.Records {
		if c, ok := r.claim(); ok {
			t.holder, t.over, t.heard, t.noted = c.Monitor, c.Over, time.Now(), c.Noted
		}
	}
	t.next = page.Next
	return nil
}

// page is an answer with records of the topic.
type page struct {
	Next    int64
	Records []record
}

type record struct {
	Offset int64
	Value  json.RawMessage
}

func (t *tenure) page(ctx context.Context, query string) (p page, err error) {
	_, err = t.api.Call(ctx, http.MethodGet, "/v1/topic/"+t.topic+"/partitions/0/records?"+query, nil, &p)
	return p, err
}

// claim is the claim that the record is, if it counts.
func (r *record) claim() (c claim, counts bool) {
	err := json.Unmarshal(r.Value, &c)
	return c, err == nil && c.Monitor != "" && c.At == r.Offset
}

// claim writes a claim, and tells until when the lease is ours by it: the zero time if it does not count.
func (t *tenure) claim(ctx context.Context, over bool) (until time.Time, err error) {
	return t.write(ctx, claim{Monitor: t.me, At: t.next, Over: over, Noted: t.noted})
}

// memoAge is how old a memo becomes before it is written anew: the topic keeps records for an hour.
const memoAge = 20 * time.Minute

// claimAgain is claim, with the memo if that has become old.
func (t *tenure) claimAgain(ctx context.Context) (until time.Time, err error) {
	c := claim{Monitor: t.me, At: t.next, Noted: t.noted}
	if t.noted > 0 && time.Since(t.wrote) > memoAge {
		if c.Memo, err = t.memo(ctx); err != nil {
			return until, err
		}
	}
	return t.write(ctx, c)
}

// memo is what the last holder with something to leave has left.
func (t *tenure) memo(ctx context.Context) (json.RawMessage, error) {
	if t.noted == 0 {
		return nil, nil
	}
	p, err := t.page(ctx, fmt.Sprintf("offset=%d&maxRecords=1", t.noted))
	if apiclient.StatusOf(err) == http.StatusRequestedRangeNotSatisfiable {
		return nil, nil // nobody held the lease for so long that it is gone
	}
	for _, r := range p.Records {
		if c, ok := r.claim(); ok && r.Offset == t.noted {
			return c.Memo, nil
		}
	}
	if err == nil && p.Next <= t.noted {
		err = errors.New("the previous lease holder's incident state is not readable yet")
	}
	return nil, err
}

// do has Hold call fn, which alone uses t.
func (t *tenure) do(ctx context.Context, fn func() error) error {
	done := make(chan error, 1)
	select {
	case t.calls <- func() { done <- fn() }:
		return <-done
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Read implements [lag.Memo].
func (t *tenure) Read(ctx context.Context) (b []byte, err error) {
	err = t.do(ctx, func() (err error) { b, err = t.memo(ctx); return err })
	return b, err
}

// Write implements [lag.Memo].
func (t *tenure) Write(ctx context.Context, b []byte) error {
	return t.do(ctx, func() error {
		for ctx.Err() == nil {
			if err := t.read(ctx, 0); err != nil {
				return err
			}
			if t.holder != t.me {
				break
			}
			if until, err := t.write(ctx, claim{Monitor: t.me, At: t.next, Memo: b}); err != nil || !until.IsZero() {
				return err
			}
		}
		return errors.New("another monitor has the lease")
	})
}

// write appends a claim, and tells until when the lease is ours by it: the zero time if it does not count.
func (t *tenure) write(ctx context.Context, c claim) (until time.Time, err error) {
	sent := time.Now()
	if c.Memo != nil {
		c.Noted = c.At
	}
	var receipts []struct{ Offset int64 }
	if _, err := t.api.Call(ctx, http.MethodPost, "/v1/topic/"+t.topic+"/messages?partition=0", c, &receipts); err != nil {
		return until, err
	}
	if len(receipts) != 1 {
		return until, fmt.Errorf("%d receipts for one record", len(receipts))
	}
	t.end = receipts[0].Offset + 1
	if receipts[0].Offset != t.next {
		return until, nil
	}
	t.holder, t.over, t.heard, t.next, t.noted = t.me, c.Over, sent, t.end, c.Noted
	if c.Memo != nil {
		t.wrote = sent
	}
	return sent.Add(t.timeout * 2 / 3), nil
}

// giveBack lets the next monitor begin at once. It tries for a moment, as a partition may be without a leader; where it fails, the others wait for the timeout.
func (t *tenure) giveBack(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), t.step)
	defer cancel()
	for {
		if t.read(ctx, 0) == nil && t.holder == t.me && !t.over {
			_, _ = t.claim(ctx, true) // over is set if it counts; a claim that was under way as the work ended may come in between
		}
		if t.holder != t.me || t.over || !wait.Sleep(ctx, t.step/10) {
			return
		}
	}
}
