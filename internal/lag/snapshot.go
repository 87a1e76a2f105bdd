package lag

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/base/crc32c"
)

// ErrSnapshot means bytes that are no snapshot of a version known here, or a damaged one. The monitor can do without: windows fill again.
var ErrSnapshot = errors.New("invalid lag snapshot")

// snapshotHead begins a snapshot: a line with the format and the CRC-32C of what follows, which is JSON.
const snapshotHead = "skein-lag 1 "

type snapshot struct {
	Cluster  string            `json:"cluster"`
	Taken    time.Time         `json:"taken"`
	Readings []Reading         `json:"readings,omitempty"`
	Topics   map[string]string `json:"topics,omitempty"` // ids of topics that groups read
	Groups   []GroupWindows    `json:"groups"`
}

// GroupWindows are the windows of a group, to be kept or handed to another monitor.
type GroupWindows struct {
	Group  string                       `json:"group"`
	Seen   int64                        `json:"seen"`
	Topics map[string][]PartitionWindow `json:"topics"`

	History History          `json:"history,omitempty"`
	Trends  map[string]Trend `json:"trends,omitempty"` // by topic
}

// PartitionWindow is the window of a group on a partition.
type PartitionWindow struct {
	CaughtUp int64   `json:"c,omitempty"`
	Commits  []Slot  `json:"w,omitempty"`
	Streaks  Streaks `json:"s,omitzero"`
	Rhythm   Rhythm  `json:"r,omitzero"`
	Loss     Loss    `json:"l,omitzero"`
}

// Snapshot is what [State.Restore] takes: windows, and how far the source has read.
func (s *State) Snapshot() ([]byte, error) {
	readings := s.Readings()
	s.mu.RLock()
	snap := snapshot{Cluster: s.cfg.Cluster, Taken: s.cfg.Now().UTC(), Readings: readings, Topics: map[string]string{}}
	for _, name := range slices.Sorted(maps.Keys(s.groups)) {
		g := s.groups[name]
		if g.queue {
			continue // the next sample describes it
		}
		snap.Groups = append(snap.Groups, g.windows(name))
		for t := range g.topics {
			if known := s.topics[t]; known != nil && known.id != [16]byte{} {
				snap.Topics[t] = hex.EncodeToString(known.id[:])
			}
		}
	}
	s.mu.RUnlock()
	body, err := json.Marshal(snap)
	if err != nil {
		return nil, err
	}
	return append(fmt.Appendf(nil, "%s%08x\n", snapshotHead, crc32c.Checksum(body)), body...), nil
}

func (g *group) windows(name string) GroupWindows {
	out := GroupWindows{Group: name, Seen: g.seen, Topics: map[string][]PartitionWindow{}, History: cloneByTopic(g.history)}
	out.Trends = cloneByTopic(g.trends)
	if g.queue {
		return out // its windows would be taken for commits
	}
	for t, parts := range g.topics {
		list := make([]PartitionWindow, len(parts))
		for i, p := range parts {
			list[i] = PartitionWindow{CaughtUp: p.caughtUp, Commits: slices.Clone(p.commits), Streaks: p.streaks, Rhythm: p.rhythm, Loss: p.loss}
		}
		out.Topics[t] = list
	}
	return out
}

// cloneByTopic returns a deep copy of a group's history or trends.
func cloneByTopic[S ~[]E, E any](byTopic map[string]S) map[string]S {
	out := maps.Clone(byTopic)
	for topic, series := range out {
		out[topic] = slices.Clone(series)
	}
	return out
}

// Windows are the windows of one group; ok is false when it is not known.
func (s *State) Windows(group string) (w GroupWindows, ok bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	g := s.groups[group]
	if g == nil {
		return GroupWindows{}, false
	}
	return g.windows(group), true
}

// Restore takes the windows of a snapshot, before the source runs. Errors: [ErrSnapshot].
func (s *State) Restore(b []byte) error {
	head, body, _ := bytes.Cut(b, []byte("\n"))
	sum, ok := bytes.CutPrefix(head, []byte(snapshotHead))
	if !ok || string(sum) != fmt.Sprintf("%08x", crc32c.Checksum(body)) {
		return ErrSnapshot
	}
	var snap snapshot
	if err := json.Unmarshal(body, &snap); err != nil {
		return fmt.Errorf("%w: %w", ErrSnapshot, err)
	}
	if snap.Cluster != s.cfg.Cluster {
		return fmt.Errorf("%w: belongs to cluster %q", ErrSnapshot, snap.Cluster)
	}
	s.mu.Lock()
	for _, r := range snap.Readings {
		s.readings[r.Partition] = r
	}
	for name, id := range snap.Topics {
		if b, err := hex.DecodeString(id); err == nil {
			copy(s.topicOf(name, 0).id[:], b)
		}
	}
	s.mu.Unlock()
	for _, g := range snap.Groups {
		s.Adopt(g)
	}
	return nil
}

// Adopt takes windows that were kept elsewhere, where they are fuller than those that are here.
func (s *State) Adopt(w GroupWindows) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.allowed(w.Group) {
		return
	}
	g := s.groupOf(w.Group)
	g.seen = max(g.seen, w.Seen)
	if len(g.history) == 0 {
		g.history = cloneByTopic(w.History)
	}
	s.adoptTrends(g, w.Trends)
	for name, list := range w.Topics {
		if len(list) > maxTopicPartitions {
			continue
		}
		parts := s.partitionsOf(g, name, s.topicOf(name, int32(len(list))))
		for i, old := range list {
			p := parts[i]
			p.caughtUp = max(p.caughtUp, old.CaughtUp)
			if p.loss == (Loss{}) || old.Loss.Through > p.loss.Through {
				p.loss = old.Loss
			}
			if old.Rhythm.Advanced > p.rhythm.Advanced {
				p.rhythm = old.Rhythm
			}
			if len(p.commits) == 0 {
				p.streaks = old.Streaks
			}
			for _, c := range old.Commits {
				s.insert(p, c)
			}
			if n := len(p.commits); n > 0 {
				g.committed = max(g.committed, p.commits[n-1].Time)
			}
		}
	}
	s.unsaved.Store(true)
	s.evict(w.Group)
}

// Load restores the snapshot in a file. A missing file is no error.
func (s *State) Load(path string) error {
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return s.Restore(b)
}

// Save writes a snapshot to a file, unless nothing has changed since the last one. Calls must not overlap.
func (s *State) Save(path string) error {
	if !s.unsaved.Swap(false) {
		return nil
	}
	b, err := s.Snapshot()
	if err == nil {
		err = WriteFile(path, b)
	}
	if err != nil {
		s.unsaved.Store(true)
	}
	return err
}

// WriteFile puts a snapshot in the place of the one before, whole or not at all.
func WriteFile(path string, b []byte) error {
	f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".*")
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	if err == nil {
		err = f.Sync()
	}
	err = errors.Join(err, f.Close())
	if err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		_ = os.Remove(f.Name())
	}
	return err
}
