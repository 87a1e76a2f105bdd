package schedules

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/metric"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/schedules/timetable"
	"golang.org/x/sync/singleflight"
)

const (
	// maxBatchBytes is the size of records at which a batch is divided.
	maxBatchBytes = 256 << 10
	// prepareTimeout is short, because a tick without a key can try another partition.
	prepareTimeout = 2 * time.Second
	// writeAttempts is how often a write fails before its schedules are reported as failing.
	writeAttempts = 6

	failingMessage = "a schedule is failing; retrying"
)

// performer performs the effects of a broker's machines.
type performer struct {
	cfg     *Config
	ticks   *prometheus.CounterVec
	sampled zerolog.Logger
	listing singleflight.Group // of the queues
}

func newPerformer(cfg *Config) *performer {
	p := &performer{cfg: cfg, sampled: cfg.Logger.Sample(&zerolog.BurstSampler{Burst: 3, Period: time.Minute})}
	p.ticks = metric.With(cfg.Registerer).CounterVec("skein_schedule_ticks_total",
		"Ticks that this broker completed as a coordinator, by outcome: written, skipped, dropped with their topic, or unknown.", "outcome")
	for _, outcome := range []string{"written", "skipped", "dropped", "unknown"} {
		p.ticks.WithLabelValues(outcome)
	}
	return p
}

// perform makes one attempt at an effect. The driver repeats it after an error.
func (p *performer) perform(ctx context.Context, effect any) error {
	switch effect := effect.(type) {
	case *timetable.Seal:
		timeout := prepareTimeout
		if slices.ContainsFunc(effect.Ticks, awaitsJobs) {
			timeout += lookupTimeout
		}
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		p.seal(ctx, effect)
		if len(effect.Failures) > 0 {
			first := effect.Failures[0]
			p.sampled.Warn().Err(first.Err).Str("schedule", first.Ticks[0].Name).Msg(failingMessage)
		}
		return nil
	case *timetable.Floor:
		ctx, cancel := context.WithTimeout(ctx, prepareTimeout)
		defer cancel()
		effect.Offset, effect.Err = p.cfg.Writer.Floor(ctx, effect.Batch)
		if effect.Err != nil {
			p.sampled.Warn().Err(effect.Err).Str("topic", effect.Batch.Topic).Msg(failingMessage)
		}
		return nil
	case *timetable.Write:
		return p.write(ctx, effect)
	}
	panic(fmt.Sprintf("schedules: unknown effect %T", effect))
}

func (p *performer) write(ctx context.Context, w *timetable.Write) error {
	result, err := p.cfg.Writer.Write(ctx, w.Write)
	if err != nil {
		w.Failures++
		if w.Failures < writeAttempts {
			return err
		}
		w.Err = fmt.Errorf("%s/%d: %w", w.Topic, w.Partition, err)
		p.sampled.Warn().Err(w.Err).Str("topic", w.Topic).Msg(failingMessage)
		return nil
	}
	w.Result = result
	switch {
	case result.Offset != nil:
		p.ticks.WithLabelValues("written").Add(float64(w.Records))
	case result.Dropped:
		p.ticks.WithLabelValues("dropped").Add(float64(w.Records))
	case result.Blind:
		p.ticks.WithLabelValues("unknown").Add(float64(w.Records))
		p.cfg.Logger.Warn().Str("topic", w.Topic).Int32("partition", int32(w.Partition)).Int("ticks", w.Records).
			Msg("records were removed before the write of some ticks was confirmed; they are not written again")
	}
	return nil
}

// seal fills in the results of call.
func (p *performer) seal(ctx context.Context, call *timetable.Seal) {
	t, err := p.cfg.Topics.Find(ctx, call.Topic)
	if err == nil && t.Import.IsStandby() {
		call.Standby = true
		return
	}
	due := call.Ticks
	if err == nil {
		due = p.skipUnfinished(ctx, call)
	}
	var permitted []timetable.Tick
	for i, tick := range due {
		size := tick.Definition.RecordBytes() + len(topology.HeaderScheduledAt) + len(time.RFC3339)
		if tick.Charged {
			size = 0
		}
		if err := p.cfg.Authorize(tick.Creator, call.Topic, size); err != nil {
			call.Failures = append(call.Failures, timetable.Failure{Ticks: due[i : i+1], Err: err})
		} else {
			tick.Charged = true
			permitted = append(permitted, tick)
		}
	}
	if len(permitted) == 0 {
		return
	}
	if err == nil {
		err = t.CheckOpen()
	}
	if err != nil {
		call.Failures = append(call.Failures, timetable.Failure{Ticks: permitted, Err: err})
		return
	}
	keyless := p.keylessPartition(&t)
	byPartition := map[topology.Partition][]timetable.Tick{}
	for _, tick := range permitted {
		partition := keyless
		if key := tick.Definition.Key; key != nil {
			partition = t.PartitionOfKey(key)
		}
		byPartition[partition] = append(byPartition[partition], tick)
	}
	for partition, ticks := range byPartition {
		p.sealPartition(ctx, call, partition, ticks)
	}
}

// keylessPartition returns a random partition, and prefers one that has a leader.
func (p *performer) keylessPartition(t *topology.Topic) (partition topology.Partition) {
	first := rand.IntN(t.Partitions)
	for i := range t.Partitions {
		partition = topology.Partition((first + i) % t.Partitions)
		if _, err := p.cfg.Cluster.Leader(t.PartitionToken(partition)); err == nil {
			break
		}
	}
	return partition
}

// sealPartition adds the ticks of one partition to the results of call. It halves them while they are
// too large for a batch, or to find those whose records the topic rejects.
func (p *performer) sealPartition(ctx context.Context, call *timetable.Seal, partition topology.Partition, ticks []timetable.Tick) {
	size := 0
	for i := range ticks {
		size += ticks[i].Definition.RecordBytes()
	}
	if size <= maxBatchBytes || len(ticks) == 1 {
		draft, err := p.draft(ctx, call.Topic, partition, ticks)
		if err == nil {
			call.Drafts = append(call.Drafts, draft)
			return
		}
		if len(ticks) == 1 {
			call.Failures = append(call.Failures, timetable.Failure{Ticks: ticks, Err: err})
			return
		}
	}
	half := len(ticks) / 2
	p.sealPartition(ctx, call, partition, ticks[:half])
	p.sealPartition(ctx, call, partition, ticks[half:])
}

func (p *performer) draft(ctx context.Context, topic string, partition topology.Partition, ticks []timetable.Tick) (timetable.Draft, error) {
	records := make([]core.OutboxRecord, len(ticks))
	for i := range ticks {
		records[i] = recordOf(&ticks[i].Definition, ticks[i].At, partition)
	}
	request := core.OutboxRequest{
		Topics:    []core.OutboxRecords{{Topic: topic, Records: records}},
		MayCreate: func(string) error { return topology.ErrUnknownTopic }, // a tick must not undo a deletion
	}
	batches, err := p.cfg.Sealer.Seal(ctx, core.Caller{}, &request, 0)
	if err != nil {
		return timetable.Draft{}, err
	}
	header, err := recordbatch.ParseHeader(batches[0].Bytes)
	return timetable.Draft{SealedBatch: batches[0], Timestamp: header.MaxTimestamp, Ticks: ticks}, err
}

// recordOf returns the record for the tick at a time in Unix ms.
func recordOf(d *core.ScheduleDefinition, at int64, partition topology.Partition) core.OutboxRecord {
	headers := make([]recordbatch.RecordHeader, 0, len(d.Headers)+1)
	for _, h := range d.Headers {
		headers = append(headers, recordbatch.RecordHeader{Key: h.Name, Value: h.Value})
	}
	scheduledAt := time.UnixMilli(at).UTC().Format(time.RFC3339Nano)
	headers = append(headers, recordbatch.RecordHeader{Key: topology.HeaderScheduledAt, Value: []byte(scheduledAt)})
	record := recordbatch.Record{Timestamp: core.NoTimestamp, Key: d.Key, Value: d.Value, Headers: headers}
	return core.OutboxRecord{Record: record, Partition: partition, Number: 1}
}
