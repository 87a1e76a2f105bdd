package ownership

import (
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/ownership/history"
)

const (
	warnInterval = 30 * time.Second
	// warnAfterFailures is how often a retried step fails in a row before that is logged as a warning.
	warnAfterFailures = 5
)

// env lies below all layers: the configuration, and the time and effects of the current Step. It
// holds no protocol state.
type env struct {
	cfg     Config
	now     time.Time            // of the current Step
	started time.Time            // of the first Step
	awake   time.Time            // since when Steps have come without a gap, such as a process pause
	out     []Effect             // of the current Step, in order
	warned  map[string]time.Time // when warn last logged each message

	// Measurements, from which pace.go derives the timeouts.
	health      Health
	lastWrite   time.Duration
	lastWriteAt time.Time
}

// emit appends an effect. Consecutive Persists are combined, so that they share one sync.
func (e *env) emit(effect Effect) {
	if p, ok := effect.(Persist); ok && len(e.out) > 0 {
		if last, ok := e.out[len(e.out)-1].(Persist); ok {
			e.out[len(e.out)-1] = last.then(p)
			return
		}
	}
	e.out = append(e.out, effect)
}

// persist emits a Persist, unless puts is empty.
func (e *env) persist(puts []KV, dels ...[]byte) {
	if len(puts) > 0 {
		e.emit(Persist{puts, dels})
	}
}

func (e *env) log(level Level, msg string, fields ...Field) { e.emit(LogEntry{level, msg, fields}) }

// warn logs a lasting condition, at most once per warnInterval for each message.
func (e *env) warn(msg string, fields ...Field) {
	if last, ok := e.warned[msg]; !ok || e.since(last) >= warnInterval {
		e.warned[msg] = e.now
		e.log(Warn, msg, fields...)
	}
}

// about returns the log fields that identify a generation, followed by more.
func about(id topology.GenerationID, more ...Field) []Field {
	return append([]Field{{"token", int64(id.Start)}, {"version", uint32(id.Version)}}, more...)
}

func (e *env) since(t time.Time) time.Duration { return e.now.Sub(t) }

// ownDisk returns this broker as a replica.
func (e *env) ownDisk() topology.Replica {
	return topology.Replica{Ordinal: e.cfg.Self, Disk: e.cfg.Disk}
}

// leaseExpiry returns when a lease has certainly expired, allowing 10% for clock drift (P8).
func (e *env) leaseExpiry(left time.Duration) time.Time { return e.now.Add(left + left/10) }

// newUUID draws an id from the injected source, so that a run can be repeated.
func (e *env) newUUID() (id uuid.UUID) {
	binary.LittleEndian.PutUint64(id[:], e.cfg.Rand.Uint64())
	binary.LittleEndian.PutUint64(id[8:], e.cfg.Rand.Uint64())
	id[6], id[8] = id[6]&0x0f|0x40, id[8]&0x3f|0x80
	return id
}

type byGeneration[V any] = map[topology.GenerationID]V

// sortedIDs returns the keys of m in order, because effects must not depend on map order.
func sortedIDs[V any](m map[topology.GenerationID]V) []topology.GenerationID {
	if len(m) == 0 {
		return nil // an idle Step does not allocate
	}
	return slices.SortedFunc(maps.Keys(m), history.CompareIDs)
}

func sortedOrdinals[V any](m map[topology.Ordinal]V) []topology.Ordinal {
	return slices.Sorted(maps.Keys(m))
}
