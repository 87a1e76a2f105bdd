package monitor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/lag"
	"github.com/skeinmq/skein/internal/topology"
)

// skein watches a Skein cluster over its HTTP API.
type skein struct {
	bases   []string
	refresh time.Duration
	http    *http.Client
	current atomic.Int32 // of bases, that answered last
}

var _ lag.Dater = (*skein)(nil)

func newSkein(s SkeinSettings) (*skein, error) {
	if len(s.Brokers) == 0 {
		return nil, &lag.SettingError{Key: "brokers", Err: errors.New("at least one HOST, HOST:PORT or URL is required")}
	}
	source := &skein{refresh: s.Refresh, http: &http.Client{Timeout: 10 * time.Second}}
	if source.refresh == 0 {
		source.refresh = 10 * time.Second
	}
	var errs []error
	for i, b := range s.Brokers {
		if !strings.Contains(b, "://") {
			b = "http://" + b
		}
		u, err := url.Parse(b)
		if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
			errs = append(errs, &lag.SettingError{Key: fmt.Sprintf("brokers[%d]", i), Err: fmt.Errorf("invalid address %q: expected HOST, HOST:PORT or a URL", withoutUserinfo(s.Brokers[i]))})
			continue
		}
		if u.Port() == "" && u.Scheme == "http" {
			u.Host += ":9250"
		}
		source.bases = append(source.bases, strings.TrimRight(u.String(), "/"))
	}
	return source, errors.Join(errs...)
}

var userinfo = regexp.MustCompile(`^(\w+://)?[^/]*@`)

// withoutUserinfo removes credentials from a broker address, which need not be a valid URL.
func withoutUserinfo(address string) string { return userinfo.ReplaceAllString(address, "$1") }

// Run implements lag.Source.
func (s *skein) Run(ctx context.Context, out lag.Sink) error {
	tick := time.NewTicker(s.refresh)
	defer tick.Stop()
	defer s.http.CloseIdleConnections()
	for {
		err := s.look(ctx, out)
		if ctx.Err() != nil {
			return nil
		}
		out.Observe(lag.Health{Up: err == nil, Ready: err == nil, Err: err})
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// look asks where all groups stand. A member that stays where it is counts as one that commits the same again.
func (s *skein) look(ctx context.Context, out lag.Sink) error {
	var groups struct{ Groups []topology.GroupSummary }
	if err := s.get(ctx, "/v1/groups", &groups); err != nil {
		return err
	}
	known := lag.Groups{}
	for _, g := range groups.Groups {
		known.Groups = append(known.Groups, g.Name)
		var detail topology.GroupDetail
		if err := s.get(ctx, "/v1/groups/"+url.PathEscape(g.Name), &detail); err != nil {
			return err
		}
		now := time.Now()
		ends, commits, owners := lag.Ends{At: now}, lag.Commits{}, lag.Owners{Group: g.Name}
		for _, p := range detail.Partitions {
			ends.Partitions = append(ends.Partitions, lag.PartitionEnd{Topic: p.Topic, Partition: int32(p.Partition), Start: int64(p.Start), End: int64(p.End)})
			owners.Owners = append(owners.Owners, lag.Owner{Topic: p.Topic, Partition: int32(p.Partition), Member: p.Owner})
			if p.Committed == nil {
				continue
			}
			at, end := now, int64(p.End)
			if p.Owner == "" && p.Updated != nil {
				at, end = *p.Updated, 0
			}
			commits.Commits = append(commits.Commits, lag.Commit{
				Group: g.Name, Topic: p.Topic, Partition: int32(p.Partition), Offset: int64(*p.Committed), Time: at, Order: at.UnixMilli(), End: end,
			})
		}
		out.Observe(ends, commits, owners)
	}
	out.Observe(known)
	return nil
}

// Written implements [lag.Dater].
func (s *skein) Written(ctx context.Context, at []lag.Place) ([]time.Time, error) {
	times := make([]time.Time, len(at))
	for i, p := range at {
		var page struct{ Records []struct{ Timestamp int64 } }
		err := s.get(ctx, fmt.Sprintf("/v1/topic/%s/partitions/%d/records?offset=%d&maxRecords=1", url.PathEscape(p.Topic), p.Partition, p.Offset), &page)
		var refused *refusal
		if err != nil && !errors.As(err, &refused) { // a refusal is about this record: it may be gone
			return nil, err
		}
		if len(page.Records) > 0 {
			times[i] = time.UnixMilli(page.Records[0].Timestamp)
		}
	}
	return times, nil
}

// maxAnswer bounds what is read of one answer, in bytes.
const maxAnswer = 64 << 20

// refusal is an answer that is none.
type refusal struct {
	target string
	status int
}

func (r *refusal) Error() string {
	return fmt.Sprintf("%s: %d %s", r.target, r.status, http.StatusText(r.status))
}

// isFinal tells whether another broker would refuse that too.
func isFinal(err error) bool {
	var r *refusal
	return errors.As(err, &r) && r.status < 500 && r.status != http.StatusMisdirectedRequest && r.status != http.StatusTooManyRequests
}

func (s *skein) get(ctx context.Context, path string, v any) error {
	return s.ask(ctx, http.MethodGet, path, "", v)
}

// ask asks the broker that answered last, then the others. What it asks for may be done more than once. Errors: [refusal].
func (s *skein) ask(ctx context.Context, method, path, body string, v any) (err error) {
	for range s.bases {
		at := s.current.Load()
		if err = s.askOne(ctx, method, s.bases[at]+path, body, v); err == nil || ctx.Err() != nil || isFinal(err) {
			return err
		}
		s.current.CompareAndSwap(at, (at+1)%int32(len(s.bases)))
	}
	return err
}

func (s *skein) askOne(ctx context.Context, method, target, body string, v any) error {
	r, err := http.NewRequestWithContext(ctx, method, target, strings.NewReader(body))
	if err != nil {
		return err
	}
	r.Header.Set("Accept", "application/json")
	resp, err := s.http.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusCreated {
		return &refusal{method + " " + withoutUserinfo(target), resp.StatusCode}
	}
	return json.NewDecoder(io.LimitReader(resp.Body, maxAnswer)).Decode(v)
}
