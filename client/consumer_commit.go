package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"time"
)

// position is where a commit moves the group to on a partition, or one record that was delivered again.
type position struct {
	place  *place
	from   *held // the answer that it is in; positions in it say nothing of later ones
	offset int64
	retry  *span // nil for a position
}

func (p *position) progress() progress {
	if p.retry != nil {
		return p.retry.progress()
	}
	return progress{place: p.place}
}

// isOpen tells whether there is anything to commit. The caller holds Consumer.mu.
func (p *position) isOpen() bool {
	if p.retry != nil {
		return p.retry.state != retryCommitted
	}
	return p.offset > p.place.committed
}

// Commit commits each given record and all earlier records of its partition. With no records, it
// commits everything returned so far. A record with Deliveries > 1 is committed individually,
// because it may arrive out of order. The offsets are durable when Commit returns nil. It may be
// called in either commit mode and from any goroutine.
//
// If a partition has been reassigned or has changed leader, its records are redelivered and the
// error matches [ErrNotWritten]. Other partitions are still committed. The failure is reported
// once: a later Commit with no records covers only the records returned since. After
// [ErrUnavailable] or a context error, a retry still covers the earlier records.
func (k *Consumer) Commit(ctx context.Context, records ...*Record) error {
	k.mu.Lock()
	var err error
	var list []position
	var owed map[progress]int64
	if len(records) == 0 {
		list, owed = k.handed(retryHanded), k.owedProgress()
	} else {
		list, err = k.positionsOf(records)
		owed = make(map[progress]int64, len(list))
		for _, p := range list {
			owed[p.progress()] = p.offset
		}
	}
	k.mu.Unlock()
	return k.sinceClosed("commit", errors.Join(err, k.settleCommit(owed, k.commitEach(ctx, list))))
}

// sinceClosed is what err of a call means when Close has left the group: brokers say only that they do not know the consumer.
func (k *Consumer) sinceClosed(what string, err error) error {
	if isStatus(err, http.StatusConflict) && k.left.Load() {
		return fmt.Errorf("client: %s: %w: the consumer left its group, so the records will be redelivered: %w", what, ErrClosed, ErrNotWritten)
	}
	return err
}

// positionsOf are the positions after records. The caller holds mu.
func (k *Consumer) positionsOf(records []*Record) (list []position, err error) {
	most := map[*place]int64{}
	for _, r := range records {
		if r == nil {
			return nil, invalid("Commit: a record is nil")
		}
		p := k.places[TopicPartition{r.Topic, r.Partition}]
		if r.Deliveries > 1 {
			if h, sp := k.answerWith(r); h != nil {
				list = append(list, position{sp.place, h, sp.next, sp})
				continue
			}
		} else if p != nil && p.giver != nil && r.Offset < p.handed {
			most[p] = max(most[p], r.Offset+1)
			continue
		}
		err = errors.Join(err, fmt.Errorf("client: commit of %s/%d@%d: the consumer no longer holds the record, so it will be redelivered: %w", r.Topic, r.Partition, r.Offset, ErrNotWritten))
	}
	for p, offset := range most {
		list = append(list, position{p, p.from, offset, nil})
	}
	for _, again := range k.retries(retryHanded) {
		if again.offset <= most[again.place] {
			list = append(list, again)
		}
	}
	return list, err
}

// handed are the positions after all that was handed out, or that was followed by another call too. The caller holds mu.
func (k *Consumer) handed(state retryState) (list []position) {
	for _, p := range k.places {
		offset := p.handed
		if state == retryFollowed {
			offset = p.followed
		}
		if p.giver != nil && p.from != nil && offset > 0 {
			list = append(list, position{p, p.from, offset, nil})
		}
	}
	return append(list, k.retries(state)...)
}

// retries are the records that came again and have come so far. The caller holds mu.
func (k *Consumer) retries(state retryState) (list []position) {
	for _, s := range k.sources {
		for _, g := range s.givers {
			for _, h := range g.held {
				for i := range h.spans {
					if sp := &h.spans[i]; sp.retry && sp.state >= state && sp.place.giver == g {
						list = append(list, position{sp.place, h, sp.next, sp})
					}
				}
			}
		}
	}
	return list
}

// commitFollowed commits all that is consumed of what a source holds, durably; nil: all sources.
func (k *Consumer) commitFollowed(ctx context.Context, s *source) error {
	k.mu.Lock()
	list := slices.DeleteFunc(k.handed(retryFollowed), func(p position) bool { return s != nil && p.place.giver.src != s })
	k.mu.Unlock()
	return k.commitEach(ctx, list)
}

// commitOld commits what is consumed of answers that came some time ago: who takes long over an answer does not begin again with
// its first record after a crash.
func (k *Consumer) commitOld(ctx context.Context) {
	k.mu.Lock()
	list := k.handed(retryFollowed)
	k.mu.Unlock()
	err := k.inTurn(ctx, list, func(until time.Time) error {
		k.mu.Lock()
		byGiver := byGiver(slices.DeleteFunc(list, func(p position) bool {
			return time.Since(p.from.since) < autoCommit || p.place.giver == nil || !slices.Contains(p.place.giver.held, p.from) // taken back, or committed by a poll
		}))
		k.mu.Unlock()
		return k.commitAll(ctx, byGiver, until)
	})
	if err = errors.Join(err, k.confirmOld(ctx)); err != nil && ctx.Err() == nil {
		k.log.Debug("failed to commit processed records; will retry", "error", err)
	}
}

// autoCommit is how old an answer is of which the first part is committed, before all of it is consumed.
const autoCommit = 5 * time.Second

// byGiver are the positions that are to be committed, by who has to. The caller holds Consumer.mu.
func byGiver(list []position) map[*giver][]position {
	m := map[*giver][]position{}
	for _, p := range list {
		if p.isOpen() && p.place.giver != nil {
			m[p.place.giver] = append(m[p.place.giver], p)
		}
	}
	return m
}

// commitEach commits positions, at each broker what that gave, and waits for what polls have committed before.
func (k *Consumer) commitEach(ctx context.Context, list []position) error {
	return k.inTurn(ctx, list, func(until time.Time) error { return k.commitNow(ctx, list, until) })
}

// inTurn calls commit once no other commit of the partitions in list is under way. Brokers refuse a position below the one they
// have, so of two that overtake each other on the way one would fail, and its records would come again. What is asked for meanwhile
// goes with the next one, see newest. commit is told until when to try, which counts from now.
func (k *Consumer) inTurn(ctx context.Context, list []position, commit func(until time.Time) error) error {
	until := time.Now().Add(commitTries)
	places := make([]*place, len(list))
	k.mu.Lock()
	for i, p := range list {
		places[i] = p.place
		if p.retry == nil && (p.place.asked == nil || p.place.asked.offset < p.offset) {
			p.place.asked = &p
		}
	}
	k.mu.Unlock()
	slices.SortFunc(places, func(a, b *place) int { return compareTP(a.TopicPartition, b.TopicPartition) }) // so that no two wait for each other
	timeout := time.NewTimer(commitTries)
	defer timeout.Stop()
	for _, p := range slices.Compact(places) {
		select {
		case p.turn <- struct{}{}:
			defer func() { <-p.turn }()
		case <-timeout.C:
			return fmt.Errorf("client: commit of %s/%d: %w: earlier commits are still in flight", p.Topic, p.Partition, ErrUnavailable)
		case <-ctx.Done():
			return fmt.Errorf("client: commit of %s/%d: %w", p.Topic, p.Partition, ctx.Err())
		}
	}
	return commit(until)
}

// newest is p, or where a commit that waits for its turn asks for a later one of the same partition, that. The caller holds
// Consumer.mu.
func (p position) newest() position {
	if a := p.place.asked; p.retry == nil && a != nil && a.offset > p.offset && p.place.giver != nil && slices.Contains(p.place.giver.held, a.from) {
		return *a
	}
	return p
}

// commitNow is commitEach when it is its turn.
func (k *Consumer) commitNow(ctx context.Context, list []position, until time.Time) error {
	k.mu.Lock()
	lost := error(nil)
	list = slices.DeleteFunc(list, func(p position) bool {
		if !p.isOpen() || p.place.giver != nil && slices.Contains(p.place.giver.held, p.from) {
			return false
		}
		lost = errTakenBack
		p.giveUp()
		return true
	})
	byGiver := byGiver(list)
	for _, s := range k.sources {
		for _, g := range s.givers {
			if _, ok := byGiver[g]; !ok && len(g.unconfirmed) > 0 {
				byGiver[g] = nil
			}
		}
	}
	k.mu.Unlock()
	return errors.Join(lost, k.commitAll(ctx, byGiver, until))
}

// giveUp notes that a position cannot be committed, for its records come again: it is not tried with the next commit of all that was
// handed out. Whatever of its place is fetched and not handed out yet is dropped, in later answers too, since a commit there would
// pass over what comes again; and the answers with any of it are not acked. The caller holds Consumer.mu.
func (p *position) giveUp() {
	if p.retry != nil {
		p.retry.gone = true
		p.from.spoiled = true
		return
	}
	p.place.asked = nil
	if p.place.from == p.from {
		p.place.from = nil
	}
	if p.place.giver == nil {
		return
	}
	for _, h := range p.place.giver.held {
		for i := range h.spans {
			if sp := &h.spans[i]; sp.place == p.place && !sp.retry {
				sp.gone, h.spoiled = true, true
			}
		}
	}
}

func (k *Consumer) commitAll(ctx context.Context, byGiver map[*giver][]position, until time.Time) error {
	failed := make(chan error, len(byGiver))
	for g, list := range byGiver {
		go func() { failed <- k.commitAt(ctx, g, list, until) }()
	}
	var all error
	for range byGiver {
		all = errors.Join(all, <-failed)
	}
	return all
}

// commitAt commits positions of what one broker gave. Where it refuses them together each is tried alone.
func (k *Consumer) commitAt(ctx context.Context, g *giver, list []position, until time.Time) error {
	if len(list) == 0 {
		return k.commitOnce(ctx, g, nil, until)
	}
	var all error
	for _, part := range parts(list) {
		err := k.commitOnce(ctx, g, part, until)
		var refused *Error
		switch {
		case len(part) > 1 && errors.As(err, &refused): // of one of them, perhaps
			err = nil
			for i := range part {
				err = errors.Join(err, k.commitAt(ctx, g, part[i:i+1], until))
			}
		case len(part) == 1 && errors.As(err, &refused):
			// It is another's by now, or was given by a leader that is none any more. Or it is too long until it can be stored: to have its
			// records come again is right in any case.
			k.mu.Lock()
			part[0].giveUp()
			k.mu.Unlock()
		}
		all = errors.Join(all, err)
	}
	return all
}

// parts divides positions into those that one request may commit: records that came again are looked for in the answer that it
// names, so each answer with such has a request of its own.
func parts(list []position) (parts [][]position) {
	var others []position
	byAnswer := map[*held]int{} // index in parts
	for _, p := range list {
		if p.retry == nil {
			others = append(others, p)
			continue
		}
		i, ok := byAnswer[p.from]
		if !ok {
			i = len(parts)
			byAnswer[p.from], parts = i, append(parts, nil)
		}
		parts[i] = append(parts[i], p)
	}
	if len(others) > 0 {
		parts = append(parts, others)
	}
	return parts
}

// commitOnce is commitTogether, again where a poll has acked something meanwhile: then the answer that was named may be known
// no more.
func (k *Consumer) commitOnce(ctx context.Context, g *giver, list []position, until time.Time) error {
	for {
		k.mu.Lock()
		acking, acked := g.acking, g.acked
		k.mu.Unlock()
		err := k.commitTogether(ctx, g, list, until)
		if !isStatus(err, http.StatusConflict) {
			return err
		}
		k.mu.Lock()
		same := g.acking == acking && g.acked == acked
		if same {
			clear(g.unconfirmed) // the broker may have discarded them, and reports that only once
		}
		k.mu.Unlock()
		if same {
			return err
		}
	}
}

type wirePosition struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
}

// errTakenBack means that a commit came too late.
var errTakenBack = fmt.Errorf("client: commit: the records were revoked and will be redelivered: %w", ErrNotWritten)

// commitTogether commits positions with one request. What passes by itself is tried again for a while.
func (k *Consumer) commitTogether(ctx context.Context, g *giver, list []position, until time.Time) error {
	var body struct {
		Positions []wirePosition `json:"positions,omitempty"`
		Records   []wirePosition `json:"records"` // that came again; never nil: the positions are not about those
	}
	body.Records = []wirePosition{}
	newest := -1
	var sent []position
	k.mu.Lock()
	acking := slices.Index(g.held, g.acking) // a poll is about to commit up to there, or just has
	for _, p := range list {
		if p.isOpen() {
			p = p.newest()
		}
		in := slices.Index(g.held, p.from)
		if p.isOpen() && (in < 0 || in > acking) {
			sent = append(sent, p)
			if p.retry != nil {
				body.Records = append(body.Records, wirePosition{p.place.Topic, p.place.Partition, p.offset - 1})
			} else {
				body.Positions = append(body.Positions, wirePosition{p.place.Topic, p.place.Partition, p.offset})
			}
			newest = max(newest, in)
		}
	}
	ack := ""
	if newest >= 0 {
		ack = g.held[newest].id
	}
	acked := maps.Clone(g.unconfirmed)
	k.mu.Unlock()
	switch {
	case len(sent) == 0:
		return k.awaitCommitted(ctx, g, until)
	case ack == "":
		return errTakenBack
	}
	b, _ := json.Marshal(body) // strings and numbers only
	a, err := k.sendFor(ctx, g, until, &call{
		method: http.MethodPost, path: "/v1/consumer/commit", query: url.Values{"consumerId": {k.cfg.ID}, "ack": {ack}},
		header: http.Header{"Content-Type": {"application/json"}}, body: b,
	})
	if err != nil {
		return fmt.Errorf("client: commit: %w", err)
	}
	if refused := a.header.Values("Skein-Refused"); len(refused) > 0 {
		return fmt.Errorf("client: commit of %v: reassigned to another member: %w", refused, ErrNotWritten)
	}
	k.mu.Lock()
	g.confirm(acked)
	k.mu.Unlock()
	if len(sent) < len(list) {
		err = k.awaitCommitted(ctx, g, until) // the poll that is about to commit the others may never have arrived
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, p := range sent {
		if p.retry != nil {
			p.retry.state = retryCommitted
		} else if p.place.giver == g {
			p.place.committed = max(p.place.committed, p.offset)
		}
		p.progress().confirm(p.offset)
	}
	g.src.signal()
	return err
}

// awaitCommitted waits until what polls have committed at a broker is durable.
func (k *Consumer) awaitCommitted(ctx context.Context, g *giver, until time.Time) error {
	k.mu.Lock()
	ack, acked := g.acked, maps.Clone(g.unconfirmed)
	// The broker forgets an acknowledged response when the poll in flight acknowledges the next one.
	acking := slices.Clone(g.held[:slices.Index(g.held, g.acking)+1])
	k.mu.Unlock()
	if len(acking) > 0 {
		ack = acking[len(acking)-1].id
	} else if len(acked) == 0 {
		return nil
	}
	a, err := k.sendFor(ctx, g, until, &call{
		method: http.MethodPost, path: "/v1/consumer/commit", query: url.Values{"consumerId": {k.cfg.ID}, "ack": {ack}},
	})
	if err != nil {
		return fmt.Errorf("client: commit: %w", err)
	}
	refused := a.header.Values("Skein-Refused")
	k.mu.Lock()
	defer k.mu.Unlock()
	g.confirm(acked)
	for _, h := range acking {
		for i := range h.spans {
			if sp := &h.spans[i]; !slices.Contains(refused, fmt.Sprintf("%s/%d", sp.place.Topic, sp.place.Partition)) {
				sp.progress().confirm(sp.next)
			}
		}
	}
	return nil
}

// commitTries is how long a commit or nack is tried again that cannot be done now.
const (
	commitTries = 10 * time.Second
	commitTime  = 5 * time.Second // for one attempt; brokers hold it for 4 s while a leader is missing
)
