package standby

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

const (
	// groupPageBytes ends a page of groups. With the largest group after it, it still fits a peer call.
	groupPageBytes = 4 << 20
	// maxRetryBytes bounds the listed retries of one group. A group with more only has their number (M16).
	maxRetryBytes = 4 << 20
	electionWait  = 2 * time.Second
)

// LocalGroups is this broker's share of the consumer groups.
type LocalGroups interface {
	// CheckCurrent fails if this broker is cut off, or may not know all topics.
	CheckCurrent(ctx context.Context) error
	// ScanNative and ScanKafka yield the offsets that are stored in some ranges, a group's in any number
	// of pieces. They fail instead of leaving any out.
	ScanNative(ctx context.Context, ranges call.Ranges, yield func(manifest.GroupOffsets)) error
	ScanKafka(ctx context.Context, ranges call.Ranges, yield func(manifest.GroupOffsets)) error
	// Subscribed returns the native groups that have members anywhere in the cluster.
	Subscribed() []topology.GroupSummary
	CachedSettings(ctx context.Context, group string) (topology.GroupSettings, error)
	// Touch postpones the expiry of a native group.
	Touch(group string)
}

// Groups reads all consumer groups of this cluster at once, on both sides of a link. It is safe
// for concurrent use.
type Groups struct {
	local LocalGroups
	page  call.Query[groupsRequest, groupsPage]
}

type groupsRequest struct {
	Kafka bool   `json:"kafka,omitempty"`
	After string `json:"after,omitempty"`
}

// groupsPage has a leader's share of the next groups, by name.
type groupsPage struct {
	Groups []manifest.GroupOffsets `json:"groups,omitempty"`
	More   bool                    `json:"more,omitempty"`
}

// NewGroups adds its peer call to set.
func NewGroups(set *call.Set, ring call.Ring, local LocalGroups) *Groups {
	g := &Groups{local: local}
	g.page = call.NewQuery(set, "links/groups", ring, call.InternalLogs, g.readPage)
	return g
}

// Native returns all groups of the HTTP API that have offsets or members, by name. It fails instead of
// leaving anything out.
func (g *Groups) Native(ctx context.Context) ([]manifest.GroupOffsets, error) {
	all, err := g.gather(ctx, groupsRequest{})
	if err != nil {
		return nil, err
	}
	for _, live := range g.local.Subscribed() {
		group := manifest.GroupOffsets{Name: live.Name, Active: true}
		for _, topic := range live.Topics {
			group.Topics = append(group.Topics, manifest.TopicOffsets{Topic: topic})
		}
		all.add(group)
	}
	for name, group := range all {
		settings, err := g.local.CachedSettings(ctx, name)
		if err != nil {
			return nil, err
		}
		if settings != topology.DefaultGroupSettings(name) {
			group.Settings = &settings
		}
	}
	return all.sorted(), nil
}

// Kafka is like Native for the groups of the Kafka protocol.
func (g *Groups) Kafka(ctx context.Context) ([]manifest.GroupOffsets, error) {
	all, err := g.gather(ctx, groupsRequest{Kafka: true})
	return all.sorted(), err
}

// Touch keeps a native group from expiring, as an import of its offsets does.
func (g *Groups) Touch(group string) { g.local.Touch(group) }

func (g *Groups) gather(ctx context.Context, r groupsRequest) (groupSet, error) {
	err := g.local.CheckCurrent(ctx)
	if err != nil {
		return nil, err
	}
	all := groupSet{}
	for {
		gathered := g.page.Gather(ctx, call.All, r, electionWait)
		err := gathered.Err()
		if err != nil {
			return nil, fmt.Errorf("committed offsets: %w", err)
		}
		last := lastComplete(gathered.Parts)
		for _, part := range gathered.Parts {
			for _, group := range part.Value.Groups {
				if last == "" || group.Name <= last {
					all.add(group)
				}
			}
		}
		if last == "" {
			return all, nil
		}
		r.After = last
	}
}

// lastComplete returns the name up to which all pages reach, or "" if they have all remaining groups.
func lastComplete(parts []call.Part[groupsPage]) (last string) {
	for _, part := range parts {
		if groups := part.Value.Groups; part.Value.More {
			name := groups[len(groups)-1].Name
			last = min(cmp.Or(last, name), name)
		}
	}
	return last
}

func (g *Groups) readPage(ctx context.Context, r groupsRequest, ranges call.Ranges) (page groupsPage, _ error) {
	scan := g.local.ScanNative
	if r.Kafka {
		scan = g.local.ScanKafka
	}
	led := groupSet{}
	err := scan(ctx, ranges, func(group manifest.GroupOffsets) {
		if group.Name > r.After {
			led.add(group)
		}
	})
	if err != nil {
		return page, err
	}
	size := 0
	for _, group := range led.sorted() {
		if size > groupPageBytes {
			page.More = true
			break
		}
		page.Groups = append(page.Groups, group)
		size += encodedBytes(group)
	}
	return page, nil
}

// encodedBytes estimates the size of a group in JSON.
func encodedBytes(group manifest.GroupOffsets) int {
	const objectBytes, offsetBytes = 40, 24
	size := objectBytes + len(group.Name) + retryBytes(group)
	for _, t := range group.Topics {
		size += objectBytes + len(t.Topic) + offsetBytes*len(t.Offsets)
	}
	return size
}

// retryBytes returns the size of a group's listed retries in JSON.
func retryBytes(group manifest.GroupOffsets) (size int) {
	for _, t := range group.Topics {
		if len(t.Pending) > 0 {
			encoded, _ := json.Marshal(t.Pending) // numbers and strings always encode
			size += len(encoded)
		}
	}
	return size
}

// groupSet joins the pieces of groups.
type groupSet map[string]*manifest.GroupOffsets

func (s groupSet) add(piece manifest.GroupOffsets) {
	group := s[piece.Name]
	if group == nil {
		s[piece.Name] = &piece
		return
	}
	group.Active = group.Active || piece.Active
	group.Topics = append(group.Topics, piece.Topics...)
}

// sorted returns an order that depends only on the content, so that equal groups have equal digests.
func (s groupSet) sorted() (list []manifest.GroupOffsets) {
	for _, name := range slices.Sorted(maps.Keys(s)) {
		group := *s[name]
		group.Topics = joinTopics(group.Topics)
		if retryBytes(group) > maxRetryBytes {
			for i := range group.Topics {
				group.Topics[i].Pending = nil
			}
		}
		list = append(list, group)
	}
	return list
}

func joinTopics(pieces []manifest.TopicOffsets) (joined []manifest.TopicOffsets) {
	slices.SortFunc(pieces, func(a, b manifest.TopicOffsets) int { return cmp.Compare(a.Topic, b.Topic) })
	for i, piece := range pieces {
		if i == 0 || piece.Topic != pieces[i-1].Topic {
			joined = append(joined, manifest.TopicOffsets{Topic: piece.Topic})
		}
		t := &joined[len(joined)-1]
		t.Offsets = append(t.Offsets, piece.Offsets...)
		t.Retries += piece.Retries
		t.Pending = append(t.Pending, piece.Pending...)
		t.Consumed = t.Consumed || piece.Consumed
	}
	for _, t := range joined {
		slices.SortFunc(t.Offsets, func(a, b [2]int64) int { return cmp.Compare(a[0], b[0]) })
		slices.SortFunc(t.Pending, func(a, b manifest.PendingRetry) int {
			return cmp.Or(cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Offset, b.Offset))
		})
	}
	return joined
}
