package monitor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/lag"
)

// skein watches a Skein cluster over its HTTP API.
type skein struct {
	api     *apiclient.Client
	refresh time.Duration
	warned  atomic.Bool // a response of this round had a warning, as a partial list of groups does
}

var _ lag.Dater = (*skein)(nil)

func newSkein(s SkeinSettings) (*skein, error) {
	source := &skein{refresh: cmp.Or(s.Refresh, 10*time.Second)}
	cfg := apiclient.Config{Timeout: 10 * time.Second, Warn: func(string) { source.warned.Store(true) }}
	api, err := newAPIClient(s.Brokers, s.TLS, s.Auth, cfg)
	source.api = api
	return source, err
}

// newAPIClient validates the connection settings. All requests of the monitor are safe to repeat,
// and the monitor keeps running if the cluster is re-created.
func newAPIClient(brokers []string, tls *lag.TLSSettings, auth SkeinAuth, cfg apiclient.Config) (*apiclient.Client, error) {
	if len(brokers) == 0 {
		return nil, &lag.SettingError{Key: "brokers", Err: errors.New("at least one HOST, HOST:PORT or URL is required")}
	}
	var errs lag.SettingErrors
	for i, b := range brokers {
		u, ok := apiclient.ParseBroker(b)
		if !ok {
			errs.Addf(fmt.Sprintf("brokers[%d]", i), "invalid address %q: expected HOST, HOST:PORT or a URL", withoutUserinfo(b))
		}
		cfg.URLs = append(cfg.URLs, u)
	}
	cfg.Credentials = apiclient.Credentials{User: auth.Username, Password: auth.Password, Token: auth.Token, TokenFile: auth.TokenFile}
	if tls != nil {
		cfg.Credentials.TLS = tls.Config(func(key string, err error) { errs.Add("tls."+key, err) })
	}
	if auth.PasswordFile != "" {
		var err error
		if cfg.Credentials.Password, err = apiclient.ReadSecret(auth.PasswordFile); auth.Password != "" {
			err = errors.New("cannot be combined with password")
		}
		errs.Add("auth.password-file", err)
	}
	if errs == nil {
		errs.Add("auth", cfg.Credentials.Check(brokers))
	}
	if errs != nil {
		return nil, errors.Join(errs...)
	}
	cfg.AlwaysFailOver, cfg.Unpinned = true, true
	return apiclient.New(cfg)
}

var userinfo = regexp.MustCompile(`^(\w+://)?[^/]*@`)

// withoutUserinfo removes credentials from a broker address, which need not be a valid URL.
func withoutUserinfo(address string) string { return userinfo.ReplaceAllString(address, "$1") }

// Run implements lag.Source.
func (s *skein) Run(ctx context.Context, out lag.Sink) error {
	tick := time.Tick(s.refresh)
	defer s.api.Close()
	for {
		err := s.look(ctx, out)
		if ctx.Err() != nil {
			return nil
		}
		out.Observe(lag.Health{Up: err == nil, Ready: err == nil, Err: err})
		select {
		case <-tick:
		case <-ctx.Done():
			return nil
		}
	}
}

// look samples all groups. A group that cannot be read does not keep it from sampling the others.
func (s *skein) look(ctx context.Context, out lag.Sink) error {
	s.warned.Store(false)
	groups, _, err := s.api.Groups(ctx)
	if err != nil {
		return err
	}
	var known lag.Groups
	read := map[string][]string{}
	hasSkipped := false
	for _, g := range groups {
		known.Groups = append(known.Groups, g.Name)
		if g.Incomplete { // its description would only wait for a leader
			hasSkipped = true
			continue
		}
		detail, _, err := s.api.Group(ctx, g.Name)
		status := apiclient.StatusOf(err)
		switch {
		case err == nil:
			observeGroup(&detail, out)
			read[g.Name] = topicsOf(&detail)
		case status >= http.StatusInternalServerError:
			hasSkipped = true
		case status == 0: // no response: go on only if the cluster is still there
			if _, _, err := s.api.Groups(ctx); err != nil {
				return err
			}
			hasSkipped = true
		case status == http.StatusNotFound: // it was deleted after the list, and a later round removes it
		default:
			return err
		}
	}
	if hasSkipped || s.warned.Load() {
		out.Observe(lag.PartialRound{Read: read})
		return nil
	}
	out.Observe(known, lag.RoundEnd{})
	return nil
}

func topicsOf(g *topology.GroupDetail) (topics []string) {
	for _, p := range g.Partitions {
		topics = append(topics, p.Topic)
	}
	return slices.Compact(topics)
}

// observeGroup reports a group's positions. It repeats those of live members, so that their windows fill.
func observeGroup(g *topology.GroupDetail, out lag.Sink) {
	now := time.Now()
	if q := g.Queue; q != nil {
		for _, p := range g.Partitions {
			if p.Queue != nil {
				out.Observe(lag.QueueSample{QueuePartition: *p.Queue, Group: g.Name, At: now, Paused: q.Paused, Push: q.Push != ""})
			}
		}
		return
	}
	ends := lag.Ends{At: now}
	owners := lag.Owners{Group: g.Name}
	var commits lag.Commits
	for _, p := range g.Partitions {
		ends.Partitions = append(ends.Partitions, lag.PartitionEnd{Topic: p.Topic, Partition: int32(p.Partition), Start: int64(p.Start), End: int64(p.End)})
		owners.Owners = append(owners.Owners, lag.Owner{Topic: p.Topic, Partition: int32(p.Partition), Member: p.Owner, LagUnknown: p.LagUnknown})
		assumed := p.Committed == nil
		if assumed && p.Lag == 0 {
			continue
		}
		offset := int64(p.End) - p.Lag
		if !assumed {
			offset = int64(*p.Committed)
		}
		at, end := now, int64(p.End)
		if p.Owner == "" && p.Updated != nil {
			at, end = *p.Updated, 0
		}
		commits.Commits = append(commits.Commits, lag.Commit{
			Group: g.Name, Topic: p.Topic, Partition: int32(p.Partition), Offset: offset, Time: at, Order: at.UnixMilli(), End: end,
			Follows: p.WaitsFor, Assumed: assumed,
		})
	}
	out.Observe(ends, commits, owners)
}

// Written implements [lag.Dater].
func (s *skein) Written(ctx context.Context, at []lag.Place) ([]time.Time, error) {
	times := make([]time.Time, len(at))
	for i, p := range at {
		var page struct{ Records []struct{ Timestamp int64 } }
		path := fmt.Sprintf("/v1/topic/%s/partitions/%d/records?offset=%d&maxRecords=1", url.PathEscape(p.Topic), p.Partition, p.Offset)
		_, err := s.api.Call(ctx, http.MethodGet, path, nil, &page)
		if err != nil && apiclient.StatusOf(err) == 0 { // an error response concerns only this record
			return nil, err
		}
		if len(page.Records) > 0 {
			times[i] = time.UnixMilli(page.Records[0].Timestamp)
		}
	}
	return times, nil
}
