package logview

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/anycopy"
	"github.com/skeinmq/skein/internal/interbroker"
	"github.com/skeinmq/skein/internal/ownership"
)

// emptyPeers are live holders without records. Reads from broker 1 time out.
type emptyPeers struct{ holders, asked []topology.Ordinal }

func (p *emptyPeers) Route(token.Token) (ownership.Route, bool) { return ownership.Route{}, false }
func (p *emptyPeers) Holders(token.Range) []topology.Ordinal    { return p.holders }
func (p *emptyPeers) IsHostUp(topology.Ordinal) bool            { return true }

func (p *emptyPeers) StreamFile(_ context.Context, peers []topology.Ordinal, _ *topology.TopicDataID, _, _ topology.Offset, _ int, buf []byte) (res interbroker.StreamResult, _ []byte, err error) {
	p.asked = append(p.asked, peers...)
	if peers[0] == 1 {
		err = context.DeadlineExceeded
	}
	return res, buf, err
}

// damage corrupts the first batch of a segment.
func (l *timedLog) damage(log topology.LogID, base topology.Offset) {
	f, err := l.fs.Open(fmt.Sprintf("/data/logs/%s/%d/%020d.log", log.Topic, log.Partition, base), os.O_RDWR)
	l.must(err)
	l.must(f.WriteSync([][]byte{{0xff, 0xff}}, recordbatch.HeaderSize))
	l.must(f.Close())
}

func TestDamageIsSkippedOnlyWithoutOtherCopies(t *testing.T) {
	l := newTimedLog(t)
	peers := &emptyPeers{}
	l.Ownership, l.Peers = peers, peers
	for range 3 {
		l.append(1, 1000)
	}
	l.commit()
	l.write(l.log.Producers(), 1)
	l.Store.SetHighWatermark(l.log.Producers(), 1)
	l.restart()
	l.damage(l.log, 1)
	l.damage(l.log.Producers(), 0)
	producers := Producers{Led: l.Led()}

	at, err := l.Led().OffsetForTime(l.log, time.UnixMilli(1))
	if at != 2 || err != nil {
		t.Errorf("lookup by time: offset %d, %v, want 2", at, err)
	}
	res, _, err := anycopy.Read(t.Context(), producers, l.log, 1, 3, 1, nil)
	if res.Next != 2 || !res.Lost() || err != nil {
		t.Errorf("read of the only copy: next offset %d, %v, want a loss up to 2", res.Next, err)
	}

	peers.holders = []topology.Ordinal{1, 2}
	_, _, err = anycopy.Read(t.Context(), producers, l.log, 1, 3, 1, nil)
	if !errors.Is(err, anycopy.ErrGap) {
		t.Errorf("read with other copies: %v, want ErrGap", err)
	}
	_, _, err = producers.LatestSnapshot(t.Context(), l.log)
	if err != nil {
		t.Errorf("a damaged snapshot was not skipped: %v", err)
	}
	if want := []topology.Ordinal{1, 2, 2, 1}; !slices.Equal(peers.asked, want) {
		t.Errorf("asked brokers %v, want %v", peers.asked, want)
	}
}
