package producing

import (
	"context"
	"errors"
	"fmt"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/topology"
)

// maxWriteBytes is the largest record that Write accepts. It leaves room for the encoding of a batch
// and of a frame between brokers.
const maxWriteBytes = recordbatch.MaxSize - 1<<20

// Write stores a record that the broker itself generates, and returns once it is on a quorum. The
// topic's record size limit does not apply. The first record written under an idempotency key wins,
// even if a repetition differs from it. The record must not be modified while the outcome is unknown.
// Errors are those of produce requests.
func (p *Producer) Write(ctx context.Context, topic, key string, record recordbatch.Record) error {
	if err := topology.CheckTopicName(topic, false); err != nil {
		return err
	}
	if err := topology.CheckName("idempotency key", key); err != nil {
		return err
	}
	if size := record.Bytes(); size > maxWriteBytes {
		return core.RecordTooLarge(size, maxWriteBytes)
	}
	req := requests.Get().(*request)
	defer req.free()
	record.Timestamp = core.NoTimestamp
	req.in = &core.AppendRequest{Topic: topic, IdempotencyKey: key, Records: core.Records{record}, SameKey: true}
	req.slack = maxWriteBytes
	if err := p.run(ctx, req); err != nil && !errors.Is(err, core.ErrKeyReused) {
		return fmt.Errorf("write to topic %q: %w", topic, err)
	}
	return nil
}
