package data

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/checkpoint"
	"github.com/skeinmq/skein/internal/data/diskspace"
	"github.com/skeinmq/skein/internal/data/vfs"
)

// FlushPolicy determines when an acknowledged batch is durable (P5).
type FlushPolicy int

const (
	// FlushAlways makes a batch durable before it is acknowledged.
	FlushAlways FlushPolicy = iota
	// FlushInterval acknowledges from the page cache and flushes at least every Config.FlushInterval.
	FlushInterval
)

// String returns the name that the setting uses.
func (p FlushPolicy) String() string {
	if p == FlushInterval {
		return "interval"
	}
	return "always"
}

// Policy holds a topic's log settings. Zero or less means unlimited retention, or default segments.
type Policy struct {
	RetentionAge   time.Duration // older batches are removed
	RetentionBytes int64         // the oldest batches are removed while at least this many bytes remain
	SegmentBytes   int64         // a segment rolls before it grows past this
	SegmentAge     time.Duration // and when its first batch is older than this
	FreesSpace     bool          // its records delete topics, so they may use the last of the reserve

	// Grace is set instead of RetentionAge while an imported topic is younger than its age limit.
	Grace Grace

	Compact          bool          // keep only the last record of each key
	DeleteRetention  time.Duration // how long a tombstone outlives the records that it deletes
	MinCompactionLag time.Duration // younger records are not compacted
	MaxCompactionLag time.Duration // an older record makes a pass due
	MinDirtyRatio    float64       // the uncompacted share of a log that makes a pass due; 0 means half, or any in a small log
}

// Grace describes an age limit that does not apply yet. All older records expire when it ends.
type Grace struct {
	Limit, Elapsed time.Duration
}

// RetentionUsed returns the share of the nearer retention limit that a record has used, given its age
// and the bytes from it to the end of its log. From 1 on, the record may be removed.
func (p Policy) RetentionUsed(age time.Duration, bytes int64) float64 {
	used := 0.0
	if p.RetentionAge > 0 {
		used = max(used, age.Seconds()/p.RetentionAge.Seconds())
	}
	if p.Grace.Limit > 0 {
		used = max(used, min(age, p.Grace.Elapsed).Seconds()/p.Grace.Limit.Seconds())
	}
	if p.RetentionBytes > 0 {
		used = max(used, float64(bytes)/float64(p.RetentionBytes))
	}
	return math.Round(1000*used) / 1000
}

// Config tunes a Store. Dir and KV are required; any other zero field means its default.
type Config struct {
	Dir           string
	FS            vfs.FS // default vfs.OS
	KV            checkpoint.KV
	Now           func() time.Time               // default time.Now
	Age           func(time.Time) time.Duration  // of a stored timestamp, for expiry; default: by Now
	Flush         FlushPolicy                    // default FlushAlways
	Retains       func(topology.LogID) bool      // whether Retain may move a log's start (P9); nil means always
	FlushInterval time.Duration                  // longest time a batch is unflushed with FlushInterval; default 200ms
	MaxUnflushed  topology.Offset                // with FlushInterval, bounds a log's unflushed offsets and enables needsFlush; 0 means no bound
	SegmentBytes  int64                          // default 128 MiB
	SegmentAge    time.Duration                  // default 24h
	IndexInterval int                            // bytes of a segment between index entries; default 64 KiB
	JournalBytes  int64                          // size of each of the two journal files; default 32 MiB, less on a small disk
	ReserveBytes  int64                          // space withheld from produce; default 16 MiB or 2%, whichever is larger
	Reserve       *diskspace.Reserve             // an already open reserve; overrides ReserveBytes
	MaxOpenFiles  int                            // segment files open at a time; default 512
	Policy        func(uuid.UUID) (Policy, bool) // a topic's settings; false, the default, disables retention
	Logger        zerolog.Logger                 // the zero Logger discards
	Registerer    prometheus.Registerer          // nil: no metrics

	// BeforeRetain, if set, is called with no lock held before retention moves the start of a log. It
	// may read the store, and may return a lower start to keep records for now.
	BeforeRetain func(log topology.LogID, start topology.Offset) topology.Offset

	directBytes   int64 // see defaultDirectBytes
	workers       int   // concurrent segment syncs of a checkpoint; default 4
	commitWorkers int   // goroutines of a large commit; default 16
	slowWorkers   int   // concurrent syncs of a small checkpoint on a slow disk; default 64
	sortEntries   int   // entries that a compaction sort holds in memory; tests lower it
}

const (
	defaultFlushInterval = 200 * time.Millisecond
	defaultSegmentBytes  = 128 << 20
	maxSegmentBytes      = 1 << 40
	defaultSegmentAge    = 24 * time.Hour
	defaultIndexInterval = 64 << 10
	defaultJournalBytes  = 32 << 20
	minJournalBytes      = 64 << 10
	defaultMaxOpenFiles  = 512
)

// withDefaults validates cfg and applies defaults. space is that of Dir.
func (cfg Config) withDefaults(space vfs.Space) (Config, error) {
	if cfg.KV == nil {
		return cfg, errors.New("data: Config.KV is required")
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Age == nil {
		cfg.Age = func(t time.Time) time.Duration { return cfg.Now().Sub(t) }
	}
	cfg.FlushInterval = cmp.Or(max(cfg.FlushInterval, 0), defaultFlushInterval)
	cfg.SegmentBytes = cmp.Or(max(cfg.SegmentBytes, 0), defaultSegmentBytes)
	cfg.SegmentAge = cmp.Or(max(cfg.SegmentAge, 0), defaultSegmentAge)
	cfg.IndexInterval = cmp.Or(max(cfg.IndexInterval, 0), defaultIndexInterval)
	cfg.MaxOpenFiles = cmp.Or(max(cfg.MaxOpenFiles, 0), defaultMaxOpenFiles)
	cfg.directBytes = cmp.Or(max(cfg.directBytes, 0), defaultDirectBytes)
	cfg.workers = cmp.Or(max(cfg.workers, 0), flushWorkers)
	cfg.commitWorkers = cmp.Or(max(cfg.commitWorkers, 0), commitWorkers)
	cfg.slowWorkers = cmp.Or(max(cfg.slowWorkers, 0), slowFlushWorkers)
	cfg.JournalBytes = cmp.Or(max(cfg.JournalBytes, 0), max(minJournalBytes, min(defaultJournalBytes, space.Total/32)))
	if cfg.JournalBytes < minJournalBytes {
		return cfg, fmt.Errorf("data: invalid journal size %d: must be at least %d bytes", cfg.JournalBytes, minJournalBytes)
	}
	if cfg.SegmentBytes > maxSegmentBytes {
		return cfg, fmt.Errorf("data: invalid segment size %d: must be at most %d bytes", cfg.SegmentBytes, int64(maxSegmentBytes))
	}
	if cfg.Policy == nil {
		cfg.Policy = func(uuid.UUID) (Policy, bool) { return Policy{}, false }
	}
	return cfg, nil
}

// Sequential makes the store sync one segment at a time, so that a simulation is deterministic.
func (cfg Config) Sequential() Config {
	cfg.workers, cfg.commitWorkers, cfg.slowWorkers = 1, 1, 1
	return cfg
}

// age returns the Age of a time in Unix ms.
func (cfg *Config) age(ms int64) time.Duration { return cfg.Age(time.UnixMilli(ms)) }

func (cfg *Config) freesSpace(log topology.LogID) bool {
	p, ok := cfg.Policy(log.Topic)
	return ok && p.FreesSpace
}
