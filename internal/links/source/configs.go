package source

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
	"unique"

	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"
)

// The configs of a topic take kilobytes, and hardly ever change. If a Skein source has many topics, a link
// therefore asks for their revisions first, and reads only the configs of those that have changed (M15).
// Any failure of that makes it read all, as it does from Kafka.

const (
	configsPerRequest = 500 // topics
	concurrentConfigs = 4   // requests

	minCachedTopics  = 100
	revisionsTimeout = 3 * time.Second
	// After configsLifetime and up to as much again, configs are read whatever their revision says.
	configsLifetime = 10 * time.Minute
)

// configCache holds the configs that were last read, by topic. The zero value is empty.
type configCache struct {
	mu     sync.Mutex
	topics map[string]cachedConfigs
}

type cachedConfigs struct {
	revision string
	// expires is zero after the first reading of a revision. The broker that responded may not have known it.
	expires time.Time
	configs []unique.Handle[configEntry] // most topics have the same
}

type configEntry struct {
	key, value string
	isNull     bool
	source     kmsg.ConfigSource
}

// readConfigs returns the configs of the topics that it can read, and the first error.
func (s *Source) readConfigs(ctx context.Context, d *Description, names []string) (kadm.ResourceConfigs, error) {
	revisions := s.revisions(ctx, d, names)
	configs, stale := s.configs.find(names, revisions)

	var mu sync.Mutex // guards configs
	var requests errgroup.Group
	requests.SetLimit(concurrentConfigs)
	for names := range slices.Chunk(stale, configsPerRequest) {
		requests.Go(func() error {
			read, err := s.Admin.DescribeTopicConfigs(ctx, names...)
			s.configs.store(read, revisions)
			mu.Lock()
			defer mu.Unlock()
			configs = append(configs, read...)
			return err
		})
	}
	err := requests.Wait()
	return configs, err
}

// revisions returns none for a topic whose configs must be read in any case.
func (s *Source) revisions(ctx context.Context, d *Description, names []string) map[string]string {
	if len(names) < minCachedTopics || !s.canExport(d) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, revisionsTimeout)
	defer cancel()
	export, err := s.export(ctx, &s.exports.topics, manifest.ExportRequest{Part: manifest.ExportTopics, Topics: names})
	if err != nil {
		return nil // the other parts report what is wrong with http-servers
	}
	revisions := map[string]string{}
	for _, b := range export.Buckets {
		for name, revision := range b.Revisions {
			listed := d.found[name] // by a broker that may know more
			revisions[name] = fmt.Sprint(revision, " ", listed.ID, " ", listed.Partitions)
		}
	}
	return revisions
}

// find returns the configs that are current, and the other names. It forgets those of other revisions.
func (c *configCache) find(names []string, revisions map[string]string) (current kadm.ResourceConfigs, stale []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.topics, func(name string, cached cachedConfigs) bool { return cached.revision != revisions[name] })
	now := time.Now()
	for _, name := range names {
		cached := c.topics[name]
		if now.After(cached.expires) {
			stale = append(stale, name)
			continue
		}
		resource := kadm.ResourceConfig{Name: name, Configs: make([]kadm.Config, len(cached.configs))}
		for i, handle := range cached.configs {
			v := handle.Value()
			resource.Configs[i] = kadm.Config{Key: v.key, Source: v.source}
			if !v.isNull {
				resource.Configs[i].Value = new(v.value)
			}
		}
		current = append(current, resource)
	}
	return current, stale
}

// store keeps configs that were read after their revisions.
func (c *configCache) store(read kadm.ResourceConfigs, revisions map[string]string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.topics == nil {
		c.topics = map[string]cachedConfigs{}
	}
	for _, r := range read {
		cached := cachedConfigs{revision: revisions[r.Name]}
		if r.Err != nil || cached.revision == "" {
			continue
		}
		if c.topics[r.Name].revision == cached.revision {
			cached.expires = time.Now().Add(configsLifetime + rand.N(configsLifetime))
		}
		for _, v := range r.Configs {
			cached.configs = append(cached.configs, unique.Make(configEntry{v.Key, v.MaybeValue(), v.Value == nil, v.Source}))
		}
		c.topics[r.Name] = cached
	}
}
