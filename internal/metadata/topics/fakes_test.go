package topics_test

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/uuid"
	_ "github.com/skeinmq/skein/internal/base/testgc"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/metadata/topics"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) {
	recordbatch.Warm()
	goleak.VerifyTestMain(m)
}

// disk is the state that outlives a catalogue: the log, localdb and topic data. fault, if set, is
// called before and after each step ("append", "appended", "update", "updated", "drop"), which then
// fails with its error.
type disk struct {
	mu        sync.Mutex
	logs      map[topology.LogID][][]byte // batches
	starts    map[topology.LogID]topology.Offset
	damaged   map[topology.LogID]int // index of a batch that does not pass its checksum
	hasCopies bool                   // other brokers can replace damaged batches
	late      []lateBatch            // written, but not readable yet
	kv        map[string][]byte
	undo      []map[string][]byte // state before each update that is not durable, oldest first
	data      map[uuid.UUID]bool
	inUse     map[uuid.UUID]bool
	forgotten []uuid.UUID
	fault     func(step string) error
	appends   int
}

type lateBatch struct {
	log   topology.LogID
	batch []byte
}

func newDisk() *disk {
	return &disk{
		logs: map[topology.LogID][][]byte{}, starts: map[topology.LogID]topology.Offset{}, damaged: map[topology.LogID]int{},
		kv: map[string][]byte{}, data: map[uuid.UUID]bool{},
	}
}

// breakAt sets fault for the steps that start later.
func (d *disk) breakAt(fault func(step string) error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.fault = fault
}

func (d *disk) fail(step string) error {
	if d.fault == nil {
		return nil
	}
	return d.fault(step)
}

func (d *disk) end(log topology.LogID) topology.Offset {
	batches := d.logs[log]
	if len(batches) == 0 {
		return 0
	}
	h, err := recordbatch.ParseHeader(batches[len(batches)-1])
	if err != nil {
		panic(err)
	}
	return h.Next()
}

// Info implements topics.Log.
func (d *disk) Info(log topology.LogID) data.LogInfo {
	d.mu.Lock()
	defer d.mu.Unlock()
	end := d.end(log)
	return data.LogInfo{Start: d.starts[log], End: end, HighWatermark: end}
}

// Read implements topics.Log, two batches at a time.
func (d *disk) Read(log topology.LogID, from topology.Offset, _ int, buf []byte) (data.ReadResult, []byte, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	res := data.ReadResult{Next: from}
	if err := d.fail("read"); err != nil {
		return res, buf, err
	}
	for i, b := range d.logs[log] {
		h, err := recordbatch.Check(b)
		if err != nil {
			panic(err)
		}
		if h.Next() <= from || h.Next() <= d.starts[log] {
			continue
		}
		if bad, ok := d.damaged[log]; ok && bad == i {
			res.Damaged = append(res.Damaged, data.OffsetRange{From: h.BaseOffset, To: h.Next()})
		} else {
			res.Batches = append(res.Batches, data.Batch{Header: h, Bytes: b})
		}
		res.Next = h.Next()
		if len(res.Batches) == 2 {
			break
		}
	}
	return res, buf, nil
}

// Lost implements topics.Log.
func (d *disk) Lost(topology.LogID, topology.Offset) (topology.Offset, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return math.MaxInt64, !d.hasCopies
}

// errLate gives an append an unknown outcome. Its records become readable with the next append.
var errLate = errors.New("late")

// Append implements topics.Appender.
func (d *disk) Append(ctx context.Context, log topology.LogID, start token.Token, records []recordbatch.Record) (topology.Offset, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if log.Topic != topology.TopicsTopic.ID || start != topology.TopicsTopic.PartitionToken(log.Partition) {
		panic("append to a wrong log")
	}
	if err := d.fail("append"); errors.Is(err, errLate) {
		d.late = append(d.late, lateBatch{log, seal(records)})
		return 0, topology.ErrOutcomeUnknown
	} else if err != nil {
		return 0, err
	}
	if err := ctx.Err(); err != nil {
		return 0, err
	}
	d.settle()
	base := d.add(log, seal(records))
	d.appends++
	return base, d.fail("appended")
}

// settle makes late batches readable.
func (d *disk) settle() {
	for _, l := range d.late {
		d.add(l.log, l.batch)
	}
	d.late = nil
}

func (d *disk) add(log topology.LogID, batch []byte) topology.Offset {
	base := d.end(log)
	recordbatch.SetPosition(batch, base, 1)
	d.logs[log] = append(d.logs[log], batch)
	return base
}

func seal(records []recordbatch.Record) []byte {
	var b recordbatch.Builder
	b.Reset(1)
	for i := range records {
		b.Append(&records[i])
	}
	return b.Seal(nil)
}

// Get implements topics.KV.
func (d *disk) Get(key []byte) ([]byte, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return bytes.Clone(d.kv[string(key)]), nil
}

// Scan implements topics.KV.
func (d *disk) Scan(prefix []byte, fn func(key, value []byte) error) error {
	d.mu.Lock()
	all := maps.Clone(d.kv)
	d.mu.Unlock()
	for _, k := range slices.Sorted(maps.Keys(all)) {
		if !strings.HasPrefix(k, string(prefix)) {
			continue
		}
		if err := fn([]byte(k), all[k]); err != nil {
			return err
		}
	}
	return nil
}

// Update implements topics.KV.
func (d *disk) Update(sync bool, fn func(put func(key, value []byte), del func(key []byte))) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.fail("update"); err != nil {
		return err
	}
	d.undo = append(d.undo, maps.Clone(d.kv))
	fn(func(k, v []byte) { d.kv[string(k)] = bytes.Clone(v) }, func(k []byte) { delete(d.kv, string(k)) })
	if sync {
		d.undo = nil
	}
	return d.fail("updated")
}

// crash forgets the last n updates of localdb that were not made durable.
func (d *disk) crash(n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if n = min(n, len(d.undo)); n > 0 {
		d.kv = d.undo[len(d.undo)-n]
	}
	d.undo = nil
	d.settle()
}

// DropTopic implements topics.Data.
func (d *disk) DropTopic(id uuid.UUID) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.fail("drop"); err != nil {
		return err
	}
	delete(d.data, id)
	return nil
}

// Topics implements topics.Data.
func (d *disk) Topics() []uuid.UUID {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Collect(maps.Keys(d.data))
}

// InUse implements topics.Data.
func (d *disk) InUse(context.Context) (map[uuid.UUID]bool, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.inUse, nil
}

// Forget implements topics.Data.
func (d *disk) Forget(ids []uuid.UUID) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.forgotten = append(d.forgotten, ids...)
	return nil
}

// SetStart implements topics.Log.
func (d *disk) SetStart(log topology.LogID, start topology.Offset) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.fail("start"); err != nil {
		return err
	}
	d.starts[log] = max(d.starts[log], start)
	return nil
}

// produce creates data for a topic, as a produce request would.
func (d *disk) produce(id uuid.UUID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.data[id] = true
	d.data[topology.PositionsTopic(id)] = true
}

func (d *disk) config() topics.Config {
	return topics.Config{
		Log: d, Appender: d, KV: d, Data: d, Peers: soleBroker{}, Leadership: soleBroker{}, AutoCreate: true,
		HoldTimeout: time.Nanosecond, // tests see the result of the first attempt

		Partitions: func() int { return topology.DefaultPartitions(1) },
		Brokers:    func() int { return 1 },
		Age:        time.Since,
		Defaults: topics.Defaults{
			Config: topology.TopicConfig{
				MaxRecordBytes: new(1 << 20), SegmentBytes: new(int64(128 << 20)), SegmentMS: new((24 * time.Hour).Milliseconds()),
			},
			Retention: func() (topology.TopicConfig, bool) {
				return topology.TopicConfig{RetentionMS: new((7 * 24 * time.Hour).Milliseconds()), RetentionBytes: new(int64(-1))}, true
			},
		},
		MaxRecordBytes: 16 << 20,
	}
}

// soleBroker is a cluster of one, which has led every range from the start.
type soleBroker struct{}

func (soleBroker) Live() []topology.Ordinal                                  { return nil }
func (soleBroker) Lead(token.Token) (topology.Version, error)                { return 1, nil }
func (soleBroker) Leader(token.Token) (topology.Ordinal, error)              { return 0, nil }
func (soleBroker) Confirm(context.Context, token.Token, time.Time) error     { return nil }
func (soleBroker) Begin(topology.LogID, token.Token) (topology.Offset, bool) { return 0, true }

func (soleBroker) Call(context.Context, topology.Ordinal, string, []byte) ([]byte, error) {
	return nil, topology.ErrUnavailable
}

// open loads a catalogue over d.
func open(t interface {
	Helper()
	Fatal(...any)
}, d *disk, change ...func(*topics.Config)) *topics.Catalogue {
	t.Helper()
	cfg := d.config()
	for _, fn := range change {
		fn(&cfg)
	}
	c, err := topics.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Load(context.Background()); err != nil {
		t.Fatal(err)
	}
	return c
}

func bg(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	t.Cleanup(cancel)
	return ctx
}
