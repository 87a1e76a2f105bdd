//go:build cluster

package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// byID is a life as a consumer that names its id.
func (m *member) byID() {
	w := newWires(false)
	defer w.cut()
	b := m.register(w)
	ack, form := "none", recordsType
	switch {
	case strings.HasPrefix(m.style, "implicit"):
		form = choose(m.rng, recordsType, "application/json", "*/*")
		ack = ""
	}
	for !m.g.stopped() {
		if b = m.broker(b); b == nil {
			return
		}
		if m.due("says goodbye") || m.due("says goodbye without a commit") {
			m.goodbye(w, b, ack)
			return
		}
		confirmed := m.g.d.Confirmed()
		q := url.Values{"consumerId": {m.id}, "maxRecords": {fmt.Sprint(choose(m.rng, 10, 300, 3000))}, "wait": {fmt.Sprint(m.rng.IntN(600), "ms")}}
		if m.style == styleImplicitAny { // the brokers that answered last are left alone
			q.Set("wait", fmt.Sprint(m.rng.IntN(50), "ms"))
			q.Set("maxRecords", "3000")
		}
		if ack != "" {
			q.Set("ack", ack)
		}
		breakAfter := -1
		if m.due("dies while reading") {
			breakAfter = m.rng.IntN(3000)
		}
		if m.due("dies while it waits") {
			cut := time.AfterFunc(time.Duration(m.rng.IntN(100))*time.Millisecond, w.cut)
			w.ask(b, "POST", "/v1/consumer/poll", q, "", form, -1)
			cut.Stop()
			return // also when it had an answer before that
		}
		r, err := w.ask(b, "POST", "/v1/consumer/poll", q, "", form, breakAfter)
		switch {
		case errors.Is(err, errBroken):
			return
		case err == nil && r.status == http.StatusNoContent:
			if id := r.header.Get("Skein-Poll-Id"); id != "" && strings.HasPrefix(m.style, "ack") {
				ack = id
			}
			if r.header.Get("Skein-Reason") != "" {
				m.g.sleep(50 * time.Millisecond) // it has no partition, or nobody leads it
			}
			continue
		case err != nil || r.status != http.StatusOK:
			m.trouble("poll", r, err)
			if err == nil && r.status == http.StatusConflict {
				b = m.register(w)
				continue
			}
			b = nil
			m.g.sleep(20 * time.Millisecond) // do not spin
			continue
		}
		all, err := m.parse(form, r.body)
		if err != nil {
			m.g.wrong("poll of %s at %s: %v", m.id, b.Host, err)
			return
		}
		if m.here("between poll and processing") != nil {
			return
		}
		for i := range all {
			m.g.d.Take(m.id+" at "+b.Host, confirmed, &all[i])
		}
		if m.here("between processing and commit") != nil {
			return
		}
		id := r.header.Get("Skein-Poll-Id")
		switch {
		case strings.HasPrefix(m.style, "ack"):
			ack = id
		case strings.HasPrefix(m.style, "manual"):
			m.commit(w, b, m.broker(b), id, all)
		}
	}
}

func (m *member) parse(form string, body []byte) ([]harness.Span, error) {
	switch form {
	case recordsType:
		return parseRecords(body)
	case "application/json":
		return parsePlain(body, m.g.at)
	}
	return parseBinary(body, m.g.at)
}

// goodbye leaves the group.
func (m *member) goodbye(w *wires, b *harness.Broker, ack string) {
	q := url.Values{"consumerId": {m.id}}
	if ack != "" {
		q.Set("ack", ack)
	}
	if m.due("says goodbye without a commit") {
		q.Set("commit", "false")
	}
	if r, err := w.ask(b, "POST", "/v1/consumer/goodbye", q, "", "", -1); err != nil || r.status != http.StatusOK {
		m.trouble("goodbye", r, err)
		m.g.w.Note(m.g.d.Group, "a member that said goodbye in vain leaves", m.g.idle-time.Second, 4*time.Second)
	}
}

// commit commits what all has, sometimes a part of it first. at gave the answer, b is asked. Without ack a commit is about the
// last answer that brokers know of; where another one than at is asked and at is gone, that is not the one of this member.
func (m *member) commit(w *wires, at, b *harness.Broker, id string, all []harness.Span) {
	if b == nil {
		return
	}
	q := url.Values{"consumerId": {m.id}}
	named := m.rng.IntN(2) == 0
	if named {
		q.Set("ack", id)
	}
	certain := named || at == b
	if s := choose(m.rng, all...); m.rng.IntN(4) == 0 {
		offset := s.First + m.rng.Int64N(int64(len(s.Records))+1)
		body, _ := json.Marshal(map[string]any{"positions": []map[string]any{{"topic": topic, "partition": s.Partition, "offset": offset}}})
		m.g.d.Commits(s.Partition, offset)
		r, err := w.ask(b, "POST", "/v1/consumer/commit", q, string(body), "", -1)
		switch {
		case err != nil || r.status != http.StatusNoContent:
			m.trouble("partial commit", r, err)
		case certain && len(without([]harness.Span{s}, r.header.Values("Skein-Refused"))) > 0:
			m.g.d.Committed(s.Partition, offset)
		}
	}
	r, err := w.ask(b, "POST", "/v1/consumer/commit", q, "", "", -1)
	if err != nil || r.status != http.StatusNoContent {
		m.trouble("commit", r, err)
		return
	}
	for _, s := range without(all, r.header.Values("Skein-Refused")) {
		if certain {
			m.g.d.Committed(s.Partition, s.End())
		}
	}
}

// bound is a life as the published Go client has it: one connection of HTTP/2 to each broker, which registers, polls and
// commits at that broker.
func (m *member) bound() { m.toEach(true, m.boundToOne) }

// local is a life as a client has it that asks each broker for what that leads, under one id.
func (m *member) local() {
	w := newWires(false)
	defer w.cut()
	if m.register(w) != nil {
		m.toEach(false, m.localToOne)
	}
}

// toEach runs one loop for each broker, all of which end with the first that does.
func (m *member) toEach(h2 bool, loop func(own *member, ordinal int, w *wires, over chan struct{})) {
	over := make(chan struct{})
	var once sync.Once
	all := make([]*wires, m.g.c.Size())
	die := func() {
		once.Do(func() {
			close(over)
			for _, w := range all {
				w.cut()
			}
		})
	}
	for i := range all {
		all[i] = newWires(h2)
	}
	defer die()
	var wg sync.WaitGroup
	for i, w := range all {
		own := *m // the random numbers of each are its own
		own.rng = rand.New(rand.NewPCG(m.rng.Uint64(), uint64(i)))
		wg.Go(func() {
			defer die()
			loop(&own, i, w, over)
		})
	}
	wg.Wait()
}

// localToOne is the loop for one broker.
func (*member) localToOne(m *member, ordinal int, w *wires, over chan struct{}) {
	ack := "none"
	for !m.g.stopped() && !closed(over) {
		b := m.g.c.Up(ordinal)
		if b == nil {
			m.g.sleep(50 * time.Millisecond) // it comes back
			continue
		}
		switch {
		case m.due("dies while it waits"):
			return
		case m.due("says goodbye"), m.due("says goodbye without a commit"):
			m.goodbye(w, b, ack)
			return
		}
		confirmed := m.g.d.Confirmed()
		breakAfter := -1
		if m.due("dies while reading") {
			breakAfter = m.rng.IntN(3000)
		}
		q := url.Values{"consumerId": {m.id}, "local": {"true"}, "ack": {ack}, "wait": {fmt.Sprint(m.rng.IntN(600), "ms")}, "maxRecords": {fmt.Sprint(choose(m.rng, 10, 300, 3000))}}
		r, err := w.ask(b, "POST", "/v1/consumer/poll", q, "", recordsType, breakAfter)
		switch {
		case errors.Is(err, errBroken), closed(over):
			return
		case err == nil && r.status == http.StatusNoContent:
			if id := r.header.Get("Skein-Poll-Id"); id != "" {
				ack = id
			}
			if r.header.Get("Retry-After") != "" {
				m.g.sleep(50 * time.Millisecond) // nothing is led there
			}
			continue
		case err != nil || r.status != http.StatusOK:
			m.trouble("poll", r, err)
			if err == nil && r.status == http.StatusConflict {
				q := url.Values{"consumerId": {m.id}, "group": {m.g.d.Group}, "topic": {topic}, "onNewGroup": {"startFromEarliest"}}
				w.ask(b, "PUT", "/v1/consumer/register", q, "", "", -1)
			}
			m.g.sleep(20 * time.Millisecond) // do not spin
			continue
		}
		all, err := parseRecords(r.body)
		if err != nil {
			m.g.wrong("poll of %s at %s: %v", m.id, b.Host, err)
			return
		}
		if m.here("between poll and processing") != nil || closed(over) {
			return
		}
		for i := range all {
			m.g.d.Take(m.id+" at "+b.Host, confirmed, &all[i])
		}
		ack = r.header.Get("Skein-Poll-Id")
		if m.here("between processing and commit") != nil {
			return
		}
	}
}

// boundToOne is the loop for one broker.
func (*member) boundToOne(m *member, ordinal int, w *wires, over chan struct{}) {
	registered := false
	body, _ := json.Marshal(map[string]any{"id": m.id, "group": m.g.d.Group, "topics": []string{topic}, "onNewGroup": 1})
	for !m.g.stopped() && !closed(over) {
		b := m.g.c.Up(ordinal)
		if b == nil {
			registered = false
			m.g.sleep(50 * time.Millisecond) // it comes back
			continue
		}
		if !registered {
			r, err := w.ask(b, "POST", "/v1/consumer/register", nil, string(body), "", -1)
			if registered = err == nil && r.status == http.StatusOK; !registered {
				m.trouble("register", r, err)
				m.g.sleep(50 * time.Millisecond) // do not spin
			}
			continue
		}
		confirmed := m.g.d.Confirmed()
		breakAfter := -1
		switch {
		case m.due("dies while reading"):
			breakAfter = m.rng.IntN(3000)
		case m.due("dies while it waits"), m.due("says goodbye"), m.due("says goodbye without a commit"):
			return // it just closes its connections
		}
		r, err := w.ask(b, "POST", "/v1/consumer/poll", nil, "", "", breakAfter)
		switch {
		case errors.Is(err, errBroken):
			return
		case err == nil && r.status == http.StatusNoContent:
			m.g.sleep(time.Duration(50+m.rng.IntN(100)) * time.Millisecond) // the published client waits for 500 ms
			continue
		case err != nil || r.status != http.StatusOK:
			if closed(over) {
				return
			}
			m.trouble("poll", r, err)
			registered = false
			m.g.sleep(20 * time.Millisecond) // do not spin
			continue
		}
		all, err := parseBinary(r.body, m.g.at)
		if err != nil {
			m.g.wrong("poll of %s at %s: %v", m.id, b.Host, err)
			return
		}
		if m.here("between poll and processing") != nil || closed(over) {
			return
		}
		for i := range all {
			m.g.d.Take(m.id+" at "+b.Host, confirmed, &all[i])
		}
		if m.here("between processing and commit") != nil {
			return
		}
		if m.rng.IntN(10) == 0 {
			r, err := w.ask(b, "POST", "/v1/consumer/commit", nil, "", "", -1)
			if err != nil || r.status != http.StatusNoContent {
				m.trouble("commit", r, err)
				continue
			}
			for _, s := range without(all, r.header.Values("Skein-Refused")) {
				m.g.d.Committed(s.Partition, s.End())
			}
		}
	}
}
