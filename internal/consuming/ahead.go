package consuming

import (
	"cmp"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
)

// A client may read ahead of what it has consumed: a poll with ahead=ID keeps open what was delivered up to that answer, which
// is the newest one that the client has, and goes on behind it. So a session has a list of open answers, and an ack commits
// those up to the one it names. What was delivered after ID never reached the client and is delivered again.

// mostAhead bounds the answers that a session has open one by one; of more than that the oldest are put together, so that
// they hold no more than one delivery for each partition.
const mostAhead = 32

// aheadOf is the id of ahead that names an answer of that broker, as a list for another ack.
func aheadOf(a core.Ack, peer topology.Ordinal) []string {
	for i, id := range a.Prefetched {
		if of, ok := brokerOf(id); ok && of == peer {
			return a.Prefetched[i : i+1]
		}
	}
	return nil
}

// answers are those that ses has open, oldest first. The caller holds group.mu.
func (ses *session) answersOpen() []*answer {
	if ses.open == nil {
		return ses.ahead
	}
	return append(ses.ahead[:len(ses.ahead):len(ses.ahead)], ses.open)
}

// openAnswer is the open answer with that id, nil when there is none. The caller holds group.mu.
func (ses *session) openAnswer(id string) *answer {
	for _, a := range ses.answersOpen() {
		if a.id == id {
			return a
		}
	}
	return nil
}

// answerWith is the open answer that has what the one with that id had: that one, or the one that it was put together with. The caller
// holds group.mu.
func (ses *session) answerWith(id string) *answer {
	n := ses.numberOf(id)
	for _, a := range ses.answersOpen() {
		if a.id == id || a.oldest > 0 && a.oldest <= n && n < a.number {
			return a
		}
	}
	return nil
}

// newestOf is the highest number of answers of ses with ids; 0 when there is none.
func (ses *session) newestOf(ids []string) (newest uint64) {
	for _, id := range ids {
		newest = max(newest, ses.numberOf(id))
	}
	return newest
}

// keepAhead keeps open what the client has, up to one of ids, and gives back the rest. Whoever has an answer has all that are
// open and older: an answer that did not arrive was given back by the poll after it. The caller holds group.mu.
func (ses *session) keepAhead(ids []string) {
	newest := ses.newestOf(ids)
	list, keep := ses.answersOpen(), 0
	for keep < len(list) && list[keep].number <= newest {
		keep++
	}
	ses.ahead, ses.open = list[:keep:keep], nil
	for _, a := range list[keep:] {
		ses.giveBackOne(a)
	}
	ses.mergeAhead()
}

// giveBackOne gives back a, which is none of the open answers any more: the group reads on where those end that are older.
// The caller holds group.mu.
func (ses *session) giveBackOne(a *answer) {
	kept := byPlace(ses.ahead)
	for i := range a.deliveries {
		d := &a.deliveries[i]
		at := kept[openPlace{d.sub.name, d.partition}]
		if d.isCurrent() && (d.retry != nil || at != nil && at.run == nil) { // what is kept of the partition stays open
			d.takeBack()
			continue
		}
		var k *delivery
		if at != nil {
			k = at.run
		}
		if k == nil || k.cursor != d.cursor || k.turn != d.turn || k.to < d.cursor.committed {
			d.giveBack()
			continue
		}
		if d.isCurrent() && d.cursor.next > k.to {
			d.sub.moveTo(d.partition, d.cursor, k.to)
			d.sub.feed.set(d.partition)
		}
	}
}

// mergeAhead puts the oldest answers together where there are too many. The id of the newer one names both.
func (ses *session) mergeAhead() {
	for len(ses.ahead) > mostAhead {
		older, newer := ses.ahead[0], ses.ahead[1]
		merged := *newer
		merged.oldest, merged.deliveries = cmp.Or(older.oldest, older.number), nil
		for _, at := range byPlace([]*answer{older, newer}) {
			for _, d := range at.all() {
				merged.deliveries = append(merged.deliveries, *d)
			}
		}
		ses.ahead = append([]*answer{&merged}, ses.ahead[2:]...)
	}
}

// byPlace finds the newest delivery of each partition in answers, which are in their order, and all retries.
func byPlace(answers []*answer) map[openPlace]*openAt {
	found := map[openPlace]*openAt{}
	for _, a := range answers {
		for i := range a.deliveries {
			d := &a.deliveries[i]
			name := openPlace{d.sub.name, d.partition}
			at := found[name]
			if at == nil {
				at = &openAt{}
				found[name] = at
			}
			if d.retry != nil {
				at.retried = append(at.retried, d)
			} else if k := at.run; k == nil || k.cursor != d.cursor || k.turn != d.turn || k.to < d.to {
				at.run = d
			}
		}
	}
	return found
}

// passAhead makes the newest open delivery of a partition end at to: what lies between has no records, and is passed once what
// is open before it is committed. It tells whether there is one. The caller holds group.mu.
func (ses *session) passAhead(sub *subscription, p topology.Partition, c *cursor, to topology.Offset) bool {
	list := ses.answersOpen()
	for i := len(list) - 1; i >= 0; i-- {
		for j := range list[i].deliveries {
			if d := &list[i].deliveries[j]; d.retry == nil && d.sub == sub && d.partition == p && d.cursor == c && d.turn == c.turn {
				d.to = to
				sub.moveTo(p, c, to)
				return true
			}
		}
	}
	return false
}
