package access

import (
	"context"
	"errors"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
	"github.com/skeinmq/skein/internal/wait"
)

type appender struct {
	g    *Guard
	next core.Appender
}

func (a appender) Append(ctx context.Context, c core.Caller, r *core.AppendRequest) (core.AppendResult, error) {
	gr, err := a.g.grantsOf(c)
	if err != nil {
		return core.AppendResult{}, err
	}
	ops := gr.on(core.ResourceTopic, r.Topic)
	if !ops.has(core.OpWrite) {
		return core.AppendResult{}, a.g.deny(c, core.OpWrite, core.ResourceTopic, r.Topic)
	}
	if err := a.admit(ctx, c, gr.quota.ProduceBytesPerSecond, r); err != nil {
		return core.AppendResult{}, err
	}
	if ops.has(core.OpCreate) || !a.g.cfg.AutoCreate || r.MustExist || r.TopicID != uuid.Nil {
		return a.next.Append(ctx, c, r)
	}
	r.MustExist = true
	res, err := a.next.Append(ctx, c, r)
	r.MustExist = false // transports reuse requests
	if errors.Is(err, topology.ErrUnknownTopic) && !errors.Is(err, topology.ErrOutcomeUnknown) {
		err = a.g.deny(c, core.OpCreate, core.ResourceTopic, r.Topic)
	}
	return res, err
}

// admit charges r to the produce quota. A pipelined append waits as long as it would for memory,
// which slows its connection down.
func (a appender) admit(ctx context.Context, c core.Caller, perSecond int64, r *core.AppendRequest) error {
	for waited := time.Duration(0); ; {
		delay := a.g.produced.admit(c, perSecond, max(int(r.BodyBytes), len(r.Batches)))
		if delay == 0 {
			return nil
		}
		if waited += delay; r.Stream == nil || waited > r.Stream.MemoryWait || !wait.Sleep(ctx, delay) {
			return a.g.produced.throttled(delay)
		}
	}
}
