package dedup

import (
	"context"
	"errors"
	"testing"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

const transactionalBit, controlBit = 0x10, 0x20

// appendHeaders returns Sequences for two producers that has seen batches of one record each.
func appendHeaders(headers ...recordbatch.Header) *Sequences {
	p := NewSequences(newModel(), func(func(context.Context)) bool { return false }, 2, zerolog.Nop())
	for i, h := range headers {
		h.BaseOffset, h.Version = topology.Offset(i), 1
		p.Appended(topology.LogID{}, h)
	}
	return p
}

func TestSequencesContinueAfterAMarkerAndARefusal(t *testing.T) {
	p := appendHeaders(
		recordbatch.Header{Attributes: transactionalBit, ProducerID: 1, BaseSequence: 7},
		recordbatch.Header{Attributes: transactionalBit | controlBit, ProducerID: 1, BaseSequence: -1},
	)
	log, gen := topology.LogID{}, topology.GenerationID{Version: 1}
	batch := func(sequence int32) Batch {
		return Batch{ProducerID: 1, Sequence: sequence, Records: 1, Pipelined: true}
	}
	p.Refuse(log, batch(8), gen.Version, core.ErrTxnCoordinator)
	if _, err := p.Admit(log, batch(9), gen, false); !errors.Is(err, core.ErrTxnCoordinator) {
		t.Errorf("the batch behind a refused one: %v", err)
	}
	if stored, err := p.Admit(log, batch(8), gen, false); stored != nil || err != nil {
		t.Errorf("the retry: %v, %v", stored, err)
	}
}

func TestEvictionSparesOpenTransactions(t *testing.T) {
	open, marker := recordbatch.Header{Attributes: transactionalBit, ProducerID: 1}, recordbatch.Header{Attributes: transactionalBit | controlBit, ProducerID: 1}
	others := []recordbatch.Header{{ProducerID: 2}, {ProducerID: 3}, {ProducerID: 4}}
	if appendHeaders(append([]recordbatch.Header{open}, others...)...).known(topology.LogID{}, 1) == nil {
		t.Error("a producer was evicted during its transaction")
	}
	if appendHeaders(append([]recordbatch.Header{open, marker}, others...)...).known(topology.LogID{}, 1) != nil {
		t.Error("a producer was spared after its marker")
	}
}
