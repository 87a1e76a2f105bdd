package client

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
)

// open finds the open answer with an id.
func (f *groupFake) open(member, id string) (s *groupSession, i int) {
	for _, b := range f.brokers {
		s := b.sessions[member]
		if s == nil {
			continue
		}
		for i, a := range s.open {
			if fmt.Sprintf("%s-%d", s.nonce, a.number) == id {
				return s, i
			}
		}
	}
	return nil, 0
}

func (f *groupFake) commitTo(id string, tp TopicPartition, turn, offset int64) bool {
	p := f.parts[tp]
	if p.owner != id || int64(p.turn) != turn {
		return false
	}
	if offset > p.committed {
		p.committed = offset
		if f.moved != nil {
			f.moved(tp, offset)
		}
	}
	return true
}

// commitAnswers commits the i-th open answer and those before it.
func (f *groupFake) commitAnswers(id string, s *groupSession, i int) (result string) {
	result = "committed"
	for _, a := range s.open[:i+1] {
		for tp, at := range a.upTo {
			if !f.commitTo(id, tp, at[0], at[1]) {
				result = "partial"
			}
		}
		for tp, list := range a.again {
			f.parts[tp].settle(func(o int64) bool { return slices.Contains(list, o) })
		}
	}
	s.acked = fmt.Sprintf("%s-%d", s.nonce, s.open[i].number)
	s.open = slices.Clone(s.open[i+1:])
	return result
}

// settle drops records that came again.
func (p *groupPart) settle(done func(int64) bool) { p.again = slices.DeleteFunc(p.again, done) }

// isOut tells whether a record that comes again is in an open answer.
func (f *groupFake) isOut(tp TopicPartition, offset int64) bool {
	for _, b := range f.brokers {
		for _, s := range b.sessions {
			if slices.ContainsFunc(s.open, func(a groupAnswer) bool { return slices.Contains(a.again[tp], offset) }) {
				return true
			}
		}
	}
	return false
}

// wasAcked tells whether an answer is the last one that a broker has committed.
func (f *groupFake) wasAcked(id, ack string) bool {
	return slices.ContainsFunc(f.brokers, func(b *groupBroker) bool { return b.sessions[id] != nil && b.sessions[id].acked == ack })
}

// settle commits and gives back as ack and ahead of a poll say.
func (f *groupFake) settle(only int, id, ack string, ahead []string) string {
	result := ""
	if ack != "none" {
		result = "unknown"
		if s, i := f.open(id, ack); s != nil {
			result = f.commitAnswers(id, s, i)
		} else if f.wasAcked(id, ack) {
			result = "repeated"
		}
	}
	for i, b := range f.brokers {
		s := b.sessions[id]
		if s == nil || only >= 0 && i != only {
			continue
		}
		keep := 0
		for _, a := range ahead {
			if rest, ok := strings.CutPrefix(a, s.nonce+"-"); ok {
				n, _ := strconv.Atoi(rest)
				for keep < len(s.open) && s.open[keep].number <= n {
					keep++
				}
			}
		}
		back := s.open[keep:]
		s.open = s.open[:keep:keep]
		for _, a := range back {
			for tp, at := range a.upTo {
				if p := f.parts[tp]; int64(p.turn) == at[0] {
					p.next = p.committed
					for _, kept := range s.open {
						if k, ok := kept.upTo[tp]; ok && k[0] == at[0] {
							p.next = max(p.next, k[1])
						}
					}
				}
			}
		}
	}
	return result
}

func (f *groupFake) poll(broker int, w http.ResponseWriter, r *http.Request, id string) {
	q := r.URL.Query()
	var ahead []string
	if v := q.Get("ahead"); v != "" {
		ahead = strings.Split(v, ",")
	}
	only := -1
	if q.Get("local") == "true" {
		only = broker
	}
	session := f.brokers[broker].sessions[id]
	session.polls++
	mine := session.polls
	if result := f.settle(only, id, q.Get("ack"), ahead); result != "" {
		w.Header().Set("Skein-Ack", result)
	}
	wait, _ := time.ParseDuration(q.Get("wait"))
	before := f.assignment(id)
	for until := time.Now().Add(wait); ; {
		for i := range f.brokers {
			if b := (broker + i) % len(f.brokers); only < 0 || b == only {
				if body, n, s := f.gather(b, id); body != nil {
					w.Header().Set("Content-Type", itemsMedia+"; framing=items")
					w.Header().Set("Skein-Poll-Id", fmt.Sprintf("%s-%d", s.nonce, n))
					w.Header().Set("Skein-Assignment", f.assignment(id))
					_, _ = w.Write(body)
					return
				}
			}
		}
		rest := time.Until(until)
		if rest <= 0 || f.assignment(id) != before || f.brokers[broker].sessions[id] != session || session.polls != mine {
			w.Header().Set("Skein-Assignment", f.assignment(id))
			w.WriteHeader(http.StatusNoContent)
			return
		}
		news := f.news
		f.mu.Unlock()
		select {
		case <-news:
		case <-time.After(rest):
		case <-r.Context().Done():
		}
		f.mu.Lock()
		if r.Context().Err() != nil {
			return
		}
	}
}

func (f *groupFake) gather(broker int, id string) (body []byte, number int, s *groupSession) {
	s = f.brokers[broker].sessions[id]
	if s == nil {
		return nil, 0, nil
	}
	a := groupAnswer{upTo: map[TopicPartition][2]int64{}, again: map[TopicPartition][]int64{}}
	for _, tp := range f.sorted() {
		p := f.parts[tp]
		if p.leader != broker || p.owner != id {
			continue
		}
		var excluded []byte
		for _, o := range p.again {
			excluded = binary.BigEndian.AppendUint64(excluded, uint64(o))
			if !f.isOut(tp, o) {
				body = appendItem(body, &item{
					topic: []byte(tp.Topic), partition: tp.Partition, generation: 1, first: o, next: o + 1, deliveries: 2, batches: p.batch(o, o+1),
				})
				a.again[tp] = append(a.again[tp], o)
			}
		}
		if p.next >= int64(len(p.records)) {
			continue
		}
		next := min(p.next+int64(f.maxBatch), int64(len(p.records)))
		base := max(p.start, p.next-2) // records before the position are not part of the delivery
		chunks := p.batch(base, next)
		if half := p.next + (next-p.next)/2; half > p.next {
			chunks = append(p.batch(base, half), p.batch(half, next)...)
		}
		if f.damage == next { // on its way
			f.damage = 0
			chunks[len(chunks)-1]++
		}
		body = appendItem(body, &item{
			topic: []byte(tp.Topic), partition: tp.Partition, generation: 1, first: p.next, next: next, deliveries: 1, excluded: excluded, batches: chunks,
		})
		p.next = next
		a.upTo[tp] = [2]int64{int64(p.turn), next}
	}
	if body == nil {
		return nil, 0, nil
	}
	s.polls++
	a.number = s.polls
	s.open = append(s.open, a)
	return body, a.number, s
}

func (p *groupPart) batch(from, to int64) []byte {
	var records []Record
	for o := from; o < to; o++ {
		records = append(records, Record{Key: []byte("k"), Value: p.records[o], Timestamp: time.UnixMilli(1700000000000)})
	}
	b := sealed(records, from%2 == 0)
	for i, x := range []byte{byte(from >> 24), byte(from >> 16), byte(from >> 8), byte(from)} {
		b[atBaseOffset+4+i] = x
	}
	b[atGeneration+3] = 1
	return b
}

func (f *groupFake) commit(w http.ResponseWriter, id, ack string, body []byte) {
	var p struct{ Positions, Records []TopicPartitionOffset }
	if len(body) > 0 {
		if err := json.Unmarshal(body, &p); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
	}
	s, i := f.open(id, ack)
	switch {
	case len(body) > 0 && len(p.Positions)+len(p.Records) == 0: // the fake has no checks or releases
		http.Error(w, "the body names no positions", http.StatusBadRequest)
		return
	case len(p.Positions)+len(p.Records) == 0 && s != nil:
		f.commitAnswers(id, s, i)
	case s == nil && f.wasAcked(id, ack):
	case s == nil:
		http.Error(w, "the answer is not open", http.StatusConflict)
		return
	default:
		for _, x := range p.Records {
			f.parts[TopicPartition{x.Topic, x.Partition}].settle(func(o int64) bool { return o == x.Offset })
		}
		for _, x := range p.Positions {
			tp := TopicPartition{x.Topic, x.Partition}
			if p.Records == nil {
				f.parts[tp].settle(func(o int64) bool { return o < x.Offset })
			}
			var at [2]int64
			for _, a := range s.open[:i+1] {
				if u, ok := a.upTo[tp]; ok {
					at = u
				}
			}
			if x.Offset > at[1] || x.Offset < f.parts[tp].committed {
				http.Error(w, "offset was not delivered", http.StatusBadRequest)
				return
			}
			if !f.commitTo(id, tp, at[0], x.Offset) {
				http.Error(w, "another origin", http.StatusConflict)
				return
			}
		}
	}
	w.WriteHeader(http.StatusNoContent)
}
