package zookeeper

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/lag"
	"golang.org/x/sync/errgroup"
)

// Offsets watches positions that old consumers keep in ZooKeeper. It implements [lag.Source], but knows neither topics nor ends, so it works beside the
// source of the Kafka cluster itself and into the same sink; see [Offsets.Beside].
type Offsets struct {
	settings lag.ZooKeeperSettings
	log      zerolog.Logger

	mu     sync.Mutex // guards groups
	groups map[string]map[place]bool
}

type place struct {
	topic     string
	partition int32
}

// NewOffsets checks the settings and connects to nothing. The error joins a [lag.SettingError] for each mistake.
func NewOffsets(settings lag.ZooKeeperSettings, log zerolog.Logger) (*Offsets, error) {
	if err := check(&settings, ""); err != nil {
		return nil, err
	}
	return &Offsets{settings: settings, log: log.With().Str("component", "lag-zookeeper").Logger(), groups: map[string]map[place]bool{}}, nil
}

// Beside wraps the sink of the Kafka source. Kafka does not know the groups in ZooKeeper, so the
// wrapper adds those that accept selects to every list of groups.
func (o *Offsets) Beside(out lag.Sink, accept func(group string) bool) lag.Sink {
	return &beside{out, o, accept}
}

type beside struct {
	lag.Sink
	offsets *Offsets
	accept  func(group string) bool
}

func (b *beside) Observe(seen ...lag.Observation) {
	for i, one := range seen {
		if all, ok := one.(lag.Groups); ok {
			b.offsets.mu.Lock()
			names := slices.Clone(all.Groups)
			for name := range b.offsets.groups {
				if b.accept(name) {
					names = append(names, name)
				}
			}
			b.offsets.mu.Unlock()
			seen = slices.Clone(seen)
			seen[i] = lag.Groups{Groups: names}
		}
	}
	b.Sink.Observe(seen...)
}

// Run implements [lag.Source].
func (o *Offsets) Run(ctx context.Context, out lag.Sink) error {
	for ctx.Err() == nil {
		s, err := open(&o.settings, o.log, func() {})
		if err == nil {
			o.watch(ctx, s, out)
			s.end()
			return nil
		}
		o.log.Warn().Err(err).Msg("cannot resolve ZooKeeper servers; retrying") // its names do not resolve
		wait.Sleep(ctx, o.settings.Refresh)
	}
	return nil
}

// watch looks at all positions over and over.
func (o *Offsets) watch(ctx context.Context, s *session, out lag.Sink) {
	defer context.AfterFunc(ctx, s.Close)() // ends a question that waits for an ensemble which is away
	reached := true
	for {
		err := o.look(ctx, s, out)
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			out.Observe(lag.Skipped{Reason: "zookeeper", Count: 1})
		}
		if was := reached; was != (err == nil) {
			reached = err == nil
			o.log.Warn().Err(err).Bool("reached", reached).Msg("ZooKeeper connection state changed")
		}
		if !wait.Sleep(ctx, o.settings.Refresh) {
			return
		}
	}
}

// questionsAtOnce is how many groups are looked at together.
const questionsAtOnce = 16

// look tells all positions, and what has gone since the last time. After an error nothing counts as gone.
func (o *Offsets) look(ctx context.Context, s *session, out lag.Sink) error {
	names, err := children(s, o.settings.Path+"/consumers")
	if err != nil {
		return err
	}
	found := make([]map[place]bool, len(names))
	var g errgroup.Group
	g.SetLimit(questionsAtOnce)
	for i, name := range names {
		g.Go(func() (err error) {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			found[i], err = o.group(s, name, out)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	now := map[string]map[place]bool{}
	for i, name := range names {
		if len(found[i]) > 0 {
			now[name] = found[i]
		}
	}
	o.mu.Lock()
	before := o.groups
	o.groups = now
	o.mu.Unlock()
	for name, places := range before {
		if now[name] == nil {
			out.Observe(lag.GroupGone{Group: name})
			continue
		}
		for p := range places {
			if !now[name][p] {
				out.Observe(lag.CommitGone{Group: name, Topic: p.topic, Partition: p.partition})
			}
		}
	}
	return nil
}

// group tells the positions of one group and who holds its partitions.
func (o *Offsets) group(s *session, group string, out lag.Sink) (map[place]bool, error) {
	root := o.settings.Path + "/consumers/" + group
	topics, err := children(s, root+"/offsets")
	if err != nil {
		return nil, err
	}
	found := map[place]bool{}
	owners := map[string]lag.Member{}
	var commits []lag.Commit
	for _, topic := range topics {
		partitions, err := children(s, root+"/offsets/"+topic)
		if err != nil {
			return nil, err
		}
		for _, name := range partitions {
			partition, err := strconv.ParseInt(name, 10, 32)
			if err != nil || partition < 0 {
				continue
			}
			value, stat, err := s.Get(root + "/offsets/" + topic + "/" + name)
			if errors.Is(err, zk.ErrNoNode) {
				continue
			} else if err != nil {
				return nil, err
			}
			offset, err := strconv.ParseInt(string(value), 10, 64)
			if err != nil || offset < 0 {
				out.Observe(lag.Skipped{Reason: "zookeeper_value", Count: 1})
				continue
			}
			found[place{topic, int32(partition)}] = true
			commits = append(commits, lag.Commit{
				Group: group, Topic: topic, Partition: int32(partition), Offset: offset, Time: time.UnixMilli(stat.Mtime), Order: stat.Mzxid,
			})
			owner, _, err := s.Get(root + "/owners/" + topic + "/" + name)
			if errors.Is(err, zk.ErrNoNode) {
				continue
			} else if err != nil {
				return nil, err
			}
			id := string(owner) // begins with the group and the host
			owned := lag.TopicPartitions{Topic: topic, Partitions: []int32{int32(partition)}}
			owners[id] = lag.Member{ID: id, Host: id, Partitions: append(owners[id].Partitions, owned)}
		}
	}
	if len(found) > 0 {
		out.Observe(lag.Commits{Commits: commits}, lag.Members{Group: group, Members: slices.Collect(maps.Values(owners))})
	}
	return found, nil
}

// children lists what is below a path, which is nothing when the path is not there.
func children(s *session, path string) ([]string, error) {
	names, _, err := s.Children(path)
	if errors.Is(err, zk.ErrNoNode) {
		return nil, nil
	}
	return names, err
}
