package harness

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

// Disturbances are the times at which something happened that may make a consumer group get records again: a member that
// died or came, a broker that was killed.
type Disturbances struct {
	mu  sync.Mutex
	all []*disturbance
}

type disturbance struct {
	what     string
	group    string // which it concerns; empty: all
	from, to time.Time
}

// Begin notes that something goes on from now on, until end is called. It counts for a while longer, rest, since what
// follows of it takes time.
func (d *Disturbances) Begin(group, what string) (end func(rest time.Duration)) {
	now := time.Now()
	b := &disturbance{what: what, group: group, from: now, to: now.Add(24 * time.Hour)}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.all = append(d.all, b)
	return func(rest time.Duration) {
		d.mu.Lock()
		defer d.mu.Unlock()
		b.to = time.Now().Add(rest)
	}
}

// Note notes something that happens after a time from now, and counts for as long as d.
func (d *Disturbances) Note(group, what string, after, lasts time.Duration) {
	from := time.Now().Add(after)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.all = append(d.all, &disturbance{what: what, group: group, from: from, to: from.Add(lasts)})
}

// ownChanges are the messages with which a broker tells that a range has another leader, or one that may not serve groups for now: what
// was delivered before and not committed comes again then. A machine that stands still for a second is enough.
var ownChanges = map[string]string{
	"generation committed":                             "another leader",
	"range lease expired; not serving consumer groups": "a lease that ended",
}

// NoteChanges notes what the brokers of c have changed by themselves, as their logs tell.
func (d *Disturbances) NoteChanges(c *Cluster) {
	var list []*disturbance
	for _, b := range c.runs() {
		for line := range strings.Lines(b.Log()) {
			var l struct {
				Time    time.Time
				Message string
			}
			if json.Unmarshal([]byte(line), &l) == nil && ownChanges[l.Message] != "" {
				// It takes effect a little before it is told, and what follows of it takes a moment.
				list = append(list, &disturbance{what: ownChanges[l.Message], from: l.Time.Add(-time.Second), to: l.Time.Add(time.Second)})
			}
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.all = append(d.all, list...)
}

// between names what happened last to a group from one time to another, "" when nothing did.
func (d *Disturbances) between(group string, from, to time.Time) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, b := range slices.Backward(d.all) {
		if (b.group == "" || b.group == group) && b.to.After(from) && b.from.Before(to) {
			return b.what
		}
	}
	return ""
}

// around tells of all that happened to a group near a time, for the text of a fault.
func (d *Disturbances) around(group string, at time.Time) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	text := ""
	for _, b := range d.all {
		if (b.group == "" || b.group == group) && b.to.After(at.Add(-5*time.Second)) && b.from.Before(at) {
			text += fmt.Sprintf("; %s %s to %s", b.what, b.from.Format("05.000"), b.to.Format("05.000"))
		}
	}
	return text
}
