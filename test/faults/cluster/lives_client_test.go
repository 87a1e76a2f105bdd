//go:build cluster

package cluster

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/test/harness"
)

// library is a life as a consumer of the Go client library, which dies by closing its connections.
func (m *member) library() {
	via := client.Direct
	if strings.Contains(m.style, "through") {
		via = client.Through
	}
	c, err := client.New(client.Config{Servers: m.g.c.Hosts, Via: via, DialTimeout: time.Second, RequestTimeout: 8 * time.Second})
	if err != nil {
		m.g.wrong("%s: %v", m.id, err)
		return
	}
	defer c.Close()
	mode := client.AutoCommit
	if strings.Contains(m.style, "manual") {
		mode = client.ManualCommit
	}
	k, err := c.Consumer(client.ConsumerConfig{Group: m.g.d.Group, Topics: []string{topic}, ID: m.id, StartAt: client.Earliest, Commit: mode, MaxWait: 500 * time.Millisecond})
	if err != nil {
		m.g.wrong("%s: %v", m.id, err)
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	unknown := make([]int64, partitions) // it reads ahead, so what was committed when it asked cannot be told
	for !m.g.stopped() {
		switch {
		case m.due("says goodbye"), m.due("says goodbye without a commit"):
			soon, cancel := context.WithTimeout(ctx, 5*time.Second)
			defer cancel()
			if err := k.Close(soon); err != nil {
				m.trouble("close", reply{}, err)
			}
			m.g.w.Note(m.g.d.Group, "a member that said goodbye in vain leaves", m.g.idle-time.Second, 4*time.Second)
			return
		case m.due("dies while reading"), m.due("dies while it waits"):
			cut := time.AfterFunc(time.Duration(m.rng.IntN(200))*time.Millisecond, func() { c.Close() })
			k.Poll(ctx, 10)
			cut.Stop()
			return
		}
		records, err := k.Poll(ctx, choose(m.rng, 10, 300, 3000))
		if err != nil {
			m.trouble("poll", reply{}, err)
			m.g.wrong("poll of %s: %v", m.id, err) // what passes by itself is no error
			return
		}
		if len(records) == 0 {
			continue
		}
		if m.here("between poll and processing") != nil {
			return
		}
		ends := map[int]int64{}
		for _, r := range records {
			n, err := harness.ParseNumbered(r.Value)
			if err != nil || string(r.Key) != n.Key {
				m.g.wrong("%s was given %d@%d with key %q: %v", m.id, r.Partition, r.Offset, r.Key, err)
				return
			}
			// One by one: answers end where the library does not tell.
			m.g.d.Take(m.id, unknown, &harness.Span{Partition: int(r.Partition), First: r.Offset, Records: []harness.Numbered{n}})
			ends[int(r.Partition)] = r.Offset + 1
		}
		if m.here("between processing and commit") != nil {
			return
		}
		if mode == client.ManualCommit {
			m.commitLibrary(ctx, k, records, ends)
		}
	}
}

// commitLibrary commits what was dealt with: a part of it, or all.
func (m *member) commitLibrary(ctx context.Context, k *client.Consumer, records []*client.Record, ends map[int]int64) {
	ctx, cancel := context.WithTimeout(ctx, 8*time.Second)
	defer cancel()
	if m.rng.IntN(4) == 0 {
		r := records[m.rng.IntN(len(records))]
		if err := k.Commit(ctx, r); err == nil {
			m.g.d.Committed(int(r.Partition), r.Offset+1)
		} else {
			m.commitTrouble(err)
			delete(ends, int(r.Partition)) // told once: the next commit is about what is handed out from here on
		}
	}
	if err := k.Commit(ctx); err != nil {
		m.commitTrouble(err)
		return
	}
	for p, end := range ends {
		m.g.d.Committed(p, end)
	}
}

func (m *member) commitTrouble(err error) {
	m.g.d.Event("%s: commit: %v", m.id, err)
	switch {
	case errors.Is(err, client.ErrNotWritten):
		m.g.note(m.style + " commit not written")
	case errors.Is(err, client.ErrOutcomeUnknown), errors.Is(err, client.ErrUnavailable), errors.Is(err, context.DeadlineExceeded):
		m.g.note(m.style + " commit unknown")
	default:
		m.g.wrong("commit of %s: %v", m.id, err)
	}
}
