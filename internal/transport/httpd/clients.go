package httpd

import (
	"cmp"
	"net"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"
)

const (
	// maxActivityBytes bounds what a connection remembers. Its oldest activities are dropped first.
	maxActivityBytes = 2 << 10
	maxNameBytes     = 255
	activityOverhead = 80
	// maxListedConns bounds the result of Connections.
	maxListedConns = 5000
)

// Activity is what a request has shown of its client. Any field but Protocol may be empty.
type Activity struct {
	Protocol  string `json:"protocol"`
	Principal string `json:"principal,omitempty"`
	ClientID  string `json:"clientId,omitempty"` // in HTTP the consumer id, or else the user agent
	// Group and Topic are what it asked to read. The request may have been denied.
	Group string `json:"group,omitempty"`
	Topic string `json:"topic,omitempty"`
}

// Connection is an open connection that has sent an authenticated request.
type Connection struct {
	Addr       string     `json:"addr"`
	Since      time.Time  `json:"since"` // its first such request
	Activities []Activity `json:"activities"`
}

// Connections lists the client connections of a broker.
type Connections struct {
	Open    []Connection `json:"open"`
	Omitted int          `json:"omitted,omitempty"`
}

// Connections returns the connections that have recorded an activity, in no order.
func (s *PendingConns) Connections() (list Connections) {
	s.active.Range(func(c, _ any) bool {
		if len(list.Open) < maxListedConns {
			list.Open = append(list.Open, *c.(*PendingConn).described.Load())
		} else {
			list.Omitted++
		}
		return true
	})
	return list
}

// Record adds an activity to the connection's description. Repeating one takes no lock.
func (c *PendingConn) Record(a Activity) {
	if c == nil {
		return
	}
	names := []*string{&a.ClientID, &a.Group, &a.Topic}
	for _, name := range names {
		*name = (*name)[:min(len(*name), maxNameBytes)]
	}
	if d := c.described.Load(); d != nil && slices.Contains(d.Activities, a) {
		return
	}
	for _, name := range names {
		*name = strings.Clone(*name) // it may be part of a large request
	}
	d := &Connection{Since: time.Now(), Activities: []Activity{a}}
	if nc, ok := c.socket.(net.Conn); ok {
		d.Addr = nc.RemoteAddr().String()
	}
	c.set.mu.Lock()
	defer c.set.mu.Unlock()
	if old := c.described.Load(); old != nil {
		d.Since, d.Activities = old.Since, append(d.Activities, old.Activities...)
	}
	size := 0
	d.Activities = slices.DeleteFunc(d.Activities, func(a Activity) bool {
		size += activityOverhead + len(a.ClientID) + len(a.Group) + len(a.Topic)
		return size > maxActivityBytes
	})
	if c.described.Store(d); !c.removed {
		c.set.active.Store(c, nil)
	}
}

// RecordActivity records what an HTTP request has shown. Without a consumer id, the user agent names the client.
func RecordActivity(r *http.Request, a Activity) {
	if c := ConnOf(r.Context()); c != nil {
		a.Protocol, a.ClientID = "HTTP", cmp.Or(a.ClientID, r.UserAgent())
		PendingConnOf(c.nc).Record(a)
	}
}

// activityOf returns what the URL of a request shows.
func activityOf(r *http.Request, principal string) Activity {
	a := Activity{Principal: principal}
	switch path.Base(r.URL.Path) {
	case "register", "poll", "heartbeat", "commit", "nack", "stream", "receive", "records":
		q := r.URL.Query()
		a.ClientID, a.Group, a.Topic = q.Get("consumerId"), cmp.Or(r.PathValue("queue"), q.Get("group")), cmp.Or(r.PathValue("topic"), q.Get("topic"))
	}
	return a
}
