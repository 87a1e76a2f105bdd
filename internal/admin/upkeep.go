package admin

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/httpd"
	"github.com/skeinmq/skein/internal/topology"
)

// at hands a request to the broker that its path names: any broker answers for all, so that who looks after a cluster needs to
// reach one port only.
func (a *Admin) at(here func(http.ResponseWriter, *http.Request) error) http.HandlerFunc {
	return answer(func(w http.ResponseWriter, r *http.Request) error {
		text, size := r.PathValue("ordinal"), a.cfg.Members.Cluster().Size()
		n, err := strconv.Atoi(text)
		switch {
		case err != nil || n < 0 || n >= size:
			return fmt.Errorf("%w broker: %.20q; must be from 0 to %d", topology.ErrInvalid, text, size-1)
		case topology.Ordinal(n) == a.cfg.Members.Self():
			return here(w, r)
		}
		return a.passOn(w, r, topology.Ordinal(n))
	})
}

// passOn answers with what another broker says.
func (a *Admin) passOn(w http.ResponseWriter, r *http.Request, to topology.Ordinal) error {
	resp, err := a.ask(r.Context(), to, r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	for _, h := range []string{"Content-Type", "Content-Length", "Retry-After", httpd.ReasonHeader} {
		if v := resp.Header.Get(h); v != "" {
			w.Header().Set(h, v)
		}
	}
	w.WriteHeader(resp.StatusCode)
	_, _ = io.Copy(w, resp.Body) // one that breaks off is shorter than its length: the client sees that
	return nil
}

func (a *Admin) ask(ctx context.Context, to topology.Ordinal, r *http.Request) (*http.Response, error) {
	if a.cfg.Forward == nil {
		return nil, fmt.Errorf("%w: broker %d is not reachable from this broker", topology.ErrUnavailable, to)
	}
	resp, err := a.cfg.Forward(ctx, to, r)
	if err != nil {
		return nil, fmt.Errorf("%w: broker %d is not responding: %w", topology.ErrUnavailable, to, err)
	}
	return resp, nil
}

func (a *Admin) survey(w http.ResponseWriter, _ *http.Request) error {
	members := a.cfg.Members.Cluster()
	s := topology.Survey{BrokerStatus: a.Status(), Cluster: a.cfg.Ownership.ClusterID(), Size: members.Size(), Epoch: members.Epoch}
	s.Host = members.Hosts[s.Ordinal]
	s.DrainRate, s.DrainTimeoutMS = a.cfg.Broker.DrainRate, a.cfg.Broker.DrainTimeout.Milliseconds()
	if s.Ranges == nil {
		s.Ranges = []topology.RangeStatus{}
	}
	for i := range s.Ranges {
		if s.Ranges[i].Replicas == nil {
			s.Ranges[i].Replicas = []topology.ReplicaStatus{}
		}
	}
	httpd.WriteJSON(w, http.StatusOK, s)
	return nil
}

// maxHoldings bounds a page of GET /v1/brokers/{ordinal}/logs.
const maxHoldings = 10_000

func (a *Admin) holdings(w http.ResponseWriter, r *http.Request) error {
	q := r.URL.Query()
	limit, err := number(q, "limit", 1000, 1, maxHoldings)
	if err != nil {
		return err
	}
	after, any, err := logAfter(q.Get("after"))
	if err != nil {
		return err
	}
	httpd.WriteJSON(w, http.StatusOK, a.page(after, any, int(limit)))
	return nil
}

// page lists what this broker holds of the logs after one, or of all, by topic id and partition. Logs of topics that are
// unknown here are left out: they are deleted, or about to be learned.
func (a *Admin) page(after topology.LogID, any bool, limit int) topology.Holdings {
	type known struct {
		topology.Topic
		positions bool
	}
	topics := map[uuid.UUID]known{}
	for _, t := range append(a.cfg.Topics.List(), topology.TopicsTopic) {
		topics[t.ID], topics[topology.PositionsTopic(t.ID)] = known{t, false}, known{t, true}
	}
	page := topology.Holdings{Logs: []topology.Holding{}}
	for _, id := range a.cfg.Logs.Logs() {
		t, ok := topics[id.Topic]
		if !ok || !any && topology.CompareLogs(id, after) <= 0 {
			continue
		}
		if len(page.Logs) == limit {
			page.More = true
			break
		}
		info := a.cfg.Logs.Info(id)
		h := topology.Holding{
			Log: id, Name: t.Name, Positions: t.positions, Partitions: t.Partitions,
			Start: info.Start, End: info.End, HighWatermark: info.HighWatermark, Bytes: info.Bytes,
		}
		for _, g := range a.cfg.Logs.Gaps(id, info.End) {
			h.Lacks += int64(max(0, min(g.To, info.End)-max(g.From, info.Start)))
		}
		page.Logs = append(page.Logs, h)
	}
	return page
}

// logAfter reads TOPICID/PARTITION; any tells that there is none.
func logAfter(text string) (log topology.LogID, any bool, _ error) {
	if text == "" {
		return log, true, nil
	}
	topic, partition, _ := strings.Cut(text, "/")
	log, err := logOf(topic, partition)
	if err != nil {
		return log, false, fmt.Errorf("%w after: %.80q; must be TOPIC_ID/PARTITION of the last log on the previous page", topology.ErrInvalid, text)
	}
	return log, false, nil
}

func logOf(topic, partition string) (topology.LogID, error) {
	id, err := uuid.Parse(topic)
	if err != nil {
		return topology.LogID{}, fmt.Errorf("%w topic ID: %.80q; must be a UUID from GET /v1/topics", topology.ErrInvalid, topic)
	}
	p, err := strconv.ParseInt(partition, 10, 32)
	if err != nil || p < 0 {
		return topology.LogID{}, fmt.Errorf("%w partition: %.20q; must be a non-negative integer", topology.ErrInvalid, partition)
	}
	return topology.LogID{Topic: id, Partition: topology.Partition(p)}, nil
}

// number reads a whole number of a query.
func number(q url.Values, name string, missing, lowest, highest int64) (int64, error) {
	text := q.Get(name)
	if text == "" {
		return missing, nil
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || n < lowest || n > highest {
		return 0, fmt.Errorf("%w %s: %.40q; must be from %d to %d", topology.ErrInvalid, name, text, lowest, highest)
	}
	return n, nil
}

// Bounds of a sum: how much is read for one request, and at a time.
const (
	maxSumBytes = 16 << 20
	sumStep     = 256 << 10
)

func (a *Admin) sum(w http.ResponseWriter, r *http.Request) error {
	log, err := logOf(r.PathValue("topic"), r.PathValue("partition"))
	if err != nil {
		return err
	}
	q := r.URL.Query()
	const most = int64(^uint64(0) >> 1)
	from, err := number(q, "from", 0, 0, most)
	if err != nil {
		return err
	}
	to, err := number(q, "to", most, from, most)
	if err != nil {
		return err
	}
	bytes, err := number(q, "maxBytes", 4<<20, 1, maxSumBytes)
	if err != nil {
		return err
	}
	// One at a time: a comparison must not take the disk from those who work with it.
	var buf []byte
	select {
	case buf = <-a.summing:
	case <-r.Context().Done():
		return r.Context().Err()
	}
	sum, buf, err := a.sumOf(r.Context(), log, topology.Offset(from), topology.Offset(to), int(bytes), buf)
	if cap(buf) > 4*sumStep {
		buf = nil
	}
	a.summing <- buf
	if err != nil {
		return err
	}
	httpd.WriteJSON(w, http.StatusOK, sum)
	return nil
}

// sumOf reads a part of a log, which also checks it, until it has read so many bytes.
func (a *Admin) sumOf(ctx context.Context, log topology.LogID, from, to topology.Offset, bytes int, buf []byte) (topology.Sum, []byte, error) {
	from = max(from, a.cfg.Logs.Info(log).Start)
	s := topology.Sum{From: from, To: from, Lacks: []topology.OffsetSpan{}}
	for bytes > 0 && s.To < to {
		if err := ctx.Err(); err != nil {
			return s, buf, err
		}
		var (
			res data.ReadResult
			err error
		)
		res, buf, err = a.cfg.Logs.ReadTo(log, s.To, to, min(bytes, sumStep), buf)
		var out *data.OutOfRange
		switch {
		case errors.As(err, &out): // it ends before, or retention was faster
			return s, buf, nil
		case err != nil:
			return s, buf, err
		case res.Next == s.To:
			return s, buf, nil
		}
		for _, c := range res.Chunks {
			s.Sum += sumOfChunk(c)
			s.Records += int64(c.Header.Records)
			s.Bytes += int64(len(c.Bytes))
			bytes -= len(c.Bytes)
		}
		for _, lack := range slices.Concat(res.Missing, res.Damaged) {
			s.Lacks = append(s.Lacks, topology.OffsetSpan{From: lack.From, To: lack.To})
		}
		s.To = res.Next
	}
	return s, buf, nil
}

// sumOfChunk is of what its checksum covers and of what that leaves out: where the chunk stands and who wrote it. Replicas hold the
// same chunks (P1).
func sumOfChunk(c data.Chunk) uint64 {
	var b [24]byte
	binary.BigEndian.PutUint64(b[0:], uint64(c.Header.BaseOffset))
	binary.BigEndian.PutUint32(b[8:], uint32(c.Header.Length))
	binary.BigEndian.PutUint32(b[12:], uint32(c.Header.Version))
	binary.BigEndian.PutUint32(b[16:], c.Header.CRC)
	binary.BigEndian.PutUint32(b[20:], uint32(c.Header.Records))
	h := fnv.New64a()
	_, _ = h.Write(b[:])
	return h.Sum64()
}
