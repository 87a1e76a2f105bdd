package source

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/metadata/registry/remote"
	"github.com/twmb/franz-go/pkg/kadm"
)

// Check is what a link would copy, and what it would not.
type Check struct {
	Link   string         `json:"link"`
	Topics []CheckedTopic `json:"topics"`
	Groups int            `json:"groups"`
	ACLs   int            `json:"acls"`
	// Subjects is nil unless the link follows a schema registry.
	Subjects *int `json:"subjects,omitempty"`
	// Queues and Schedules are nil unless the link copies jobs.
	Queues    *int `json:"queues,omitempty"`
	Schedules *int `json:"schedules,omitempty"`
	// Users need a password in the target, because no source reveals one.
	Users    []string `json:"users"`
	Problems []string `json:"problems"`
	Notes    []string `json:"notes"`
	// Logins is for the result of CheckLogins.
	Logins *Logins `json:"logins,omitempty"`

	isSkein    bool
	copiedACLs []core.ACL
}

// CheckedTopic is the size of a topic at the source. A nil field could not be read.
type CheckedTopic struct {
	Name       string `json:"name"`
	Partitions int    `json:"partitions"`
	Offsets    *int64 `json:"offsets"`
	Bytes      *int64 `json:"bytes"` // of one replica
}

// Check reads the source and changes nothing.
func (s *Source) Check(ctx context.Context) (*Check, error) {
	d, err := s.Describe(ctx)
	if err != nil {
		return nil, err
	}
	c := &Check{Link: s.Name, Topics: []CheckedTopic{}, Groups: len(d.Groups), ACLs: len(d.Accounts.ACLs), Users: s.users(ctx, d)}
	c.isSkein = d.skein
	c.copiedACLs = d.Accounts.ACLs
	var names []string
	partitions := kadm.TopicsSet{}
	for _, t := range d.Topics {
		names = append(names, t.Name)
		for p := range int32(t.Partitions) {
			partitions.Add(t.Name, p)
		}
		if n := t.Config.MaxRecordBytes; n != nil && *n > recordbatch.MaxSize-1<<20 {
			d.topicNote(t.Name, "max.message.bytes is %s, but a batch above 63 MiB, before or after compression, stops its partition", units.FormatSize(int64(*n)))
		}
	}
	var starts, ends kadm.ListedOffsets
	var sizes map[string]map[int32]int64
	if len(names) > 0 {
		starts, _ = s.Admin.ListStartOffsets(ctx, names...) // a failure leaves partitions out
		ends, _ = s.Admin.ListEndOffsets(ctx, names...)
		sizes = s.sizes(ctx, d, partitions)
		(&trial{Source: s, starts: starts, ends: ends}).run(ctx, d)
	}
	if d.Jobs != nil {
		c.Queues = new(len(d.Jobs.Queues))
		c.Schedules = new(len(d.Jobs.Schedules))
		err := s.noteOtherSchedules(ctx, d)
		if err != nil {
			d.problem("list schedules: %v", err)
		}
	}
	if s.Schemas {
		subjects, err := readRegistry(ctx, s, func(registry *remote.Client) ([]string, error) { return registry.Subjects(ctx, false) })
		if errors.Is(err, ErrNoRegistry) {
			d.note("schemas: %v", err)
		} else if err != nil {
			d.problem("schemas: %v", err)
		} else {
			c.Subjects = new(len(subjects))
		}
	}
	for _, t := range d.Topics {
		topic := CheckedTopic{Name: t.Name, Partitions: t.Partitions, Offsets: new(int64), Bytes: new(int64)}
		empty := map[int32]bool{}
		for p := range int32(t.Partitions) {
			start, ok := starts.Lookup(t.Name, p)
			end, ok2 := ends.Lookup(t.Name, p)
			if !ok || !ok2 || start.Err != nil || end.Err != nil {
				d.topicProblem(t.Name, "the offsets of partition %d cannot be read", p)
				topic.Offsets = nil
				break
			}
			*topic.Offsets += end.Offset - start.Offset
			empty[p] = end.Offset == start.Offset
		}
		for p := range int32(t.Partitions) {
			size, known := sizes[t.Name][p]
			if !known && !empty[p] { // Skein reports no size for a partition that was never written
				topic.Bytes = nil
				break
			}
			*topic.Bytes += size
		}
		c.Topics = append(c.Topics, topic)
	}
	if quotas, _ := s.Admin.DescribeClientQuotas(ctx, false, nil); len(quotas) > 0 { // if the link may read them
		d.note("the quotas of %d users or clients are not copied", len(quotas))
	}
	c.Problems, c.Notes = append([]string{}, d.Problems...), append([]string{}, d.Notes...)
	return c, nil
}

// sizes returns the bytes of each partition's largest replica.
func (s *Source) sizes(ctx context.Context, d *Description, partitions kadm.TopicsSet) map[string]map[int32]int64 {
	dirs, err := s.Admin.DescribeAllLogDirs(ctx, partitions)
	if err != nil {
		d.note("the sizes of the topics cannot be read: %v", err)
	}
	sizes := map[string]map[int32]int64{}
	dirs.Each(func(dir kadm.DescribedLogDir) {
		dir.Topics.Each(func(p kadm.DescribedLogDirPartition) {
			if sizes[p.Topic] == nil {
				sizes[p.Topic] = map[int32]int64{}
			}
			sizes[p.Topic][p.Partition] = max(sizes[p.Topic][p.Partition], p.Size)
		})
	})
	return sizes
}

// users lists the source's SCRAM users, if the link may, and the users in the copied ACLs.
func (s *Source) users(ctx context.Context, d *Description) []string {
	names := map[string]bool{}
	described, _ := s.Admin.DescribeUserSCRAMs(ctx)
	for name := range described {
		names[name] = true
	}
	for _, acl := range d.Accounts.ACLs {
		if name, ok := strings.CutPrefix(acl.Principal, "User:"); ok && !strings.Contains(name, "=") && acl.Principal != core.Anonymous {
			names[name] = true
		}
	}
	return append([]string{}, slices.Sorted(maps.Keys(names))...)
}
