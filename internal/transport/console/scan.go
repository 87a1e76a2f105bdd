package console

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"slices"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
	"github.com/skeinmq/skein/internal/transport/codec"
)

// scanBytes is about how much one page reads, measured as JSON, before it offers to continue.
const scanBytes = 16 << 20

// span is the unread offsets [from, to) of a partition.
type span struct {
	partition topology.Partition
	from, to  topology.Offset
}

func (s span) unread() bool { return s.from < s.to }

// scanner reads the matching records of a topic within a budget.
type scanner struct {
	r       *request
	topic   topology.Topic
	match   func(*apiclient.Record) bool // nil matches all
	budget  int                          // bytes left for the current partition
	damaged bool                         // unreadable records were skipped
}

func newScanner(r *request, topic string) (*scanner, error) {
	t, err := r.Broker.Fetcher.FindTopic(r.ctx, r.Caller, topic)
	return &scanner{r: r, topic: t}, err
}

// fetch uses the HTTP API's encoding, because the read may be proxied to the leader.
func (s *scanner) fetch(p topology.Partition, start core.Start, limit int) (res apiclient.RecordsResponse, _ error) {
	req := core.FetchRequest{Topic: s.topic, Partition: p, Start: start, Encoding: codec.FetchJSON}
	req.MaxRecords, req.MaxBytes = limit, min(max(s.budget, 1), 256<<10) // a fetch returns at least one record
	var body []byte
	err := s.r.Broker.Fetcher.Fetch(s.r.ctx, s.r.Caller, req, func(result *core.FetchResult) (int, error) {
		if !result.Proxied {
			body = codec.FetchHeader(&req, result)
		}
		for _, part := range result.Parts {
			body = append(body, part...)
		}
		s.damaged = s.damaged || len(result.Damaged) > 0
		return len(body), nil
	})
	if err == nil {
		s.budget -= len(body)
		err = json.Unmarshal(body, &res)
	}
	return res, err
}

// selected returns the record that the form's partition and offset name.
func (s *scanner) selected() (topology.Partition, *apiclient.Record, error) {
	p, badPartition := s.r.number("partition", 32)
	offset, badOffset := s.r.number("offset", 64)
	if err := cmp.Or(badPartition, badOffset); err != nil {
		return 0, nil, err
	}
	res, err := s.fetch(topology.Partition(p), core.Start{Kind: core.FromOffset, Offset: topology.Offset(offset)}, 1)
	if err != nil {
		return 0, nil, err
	}
	if len(res.Records) == 0 || res.Records[0].Offset != offset {
		return 0, nil, fmt.Errorf("record at offset %d %w", offset, topology.ErrNotFound)
	}
	return topology.Partition(p), &res.Records[0], nil
}

// walk consumes sp from its start, and passes matching records to visit until that returns false or
// the budget is spent.
func (s *scanner) walk(sp *span, visit func(*apiclient.Record) bool) error {
	for sp.unread() && s.budget > 0 {
		res, err := s.fetch(sp.partition, core.Start{Kind: core.FromOffset, Offset: sp.from}, int(min(sp.to-sp.from, 1000)))
		if err != nil {
			return err
		}
		if topology.Offset(res.Next) <= sp.from {
			return fmt.Errorf("%w: partition %d is still being replicated", topology.ErrUnavailable, sp.partition)
		}
		for i := range res.Records {
			rec := &res.Records[i]
			if at := topology.Offset(rec.Offset); at < sp.to && (s.match == nil || s.match(rec)) && !visit(rec) {
				sp.from = at + 1
				return nil
			}
		}
		sp.from = topology.Offset(res.Next)
	}
	return nil
}

// oldest consumes up to n matching records from the start of sp.
func (s *scanner) oldest(sp *span, n int) (found []*apiclient.Record, _ error) {
	err := s.walk(sp, func(rec *apiclient.Record) bool {
		found = append(found, rec)
		return len(found) < n
	})
	return found, err
}

// newest consumes up to n matching records from the end of sp. Logs are read forwards, so it reads
// windows of doubling size, each before the last. The first has one offset and always completes.
func (s *scanner) newest(sp *span, n int) (found []*apiclient.Record, _ error) {
	for size := topology.Offset(1); sp.unread() && len(found) < n; size *= 2 {
		from := max(sp.from, sp.to-size)
		window := span{sp.partition, from, sp.to}
		records, err := s.oldest(&window, math.MaxInt)
		if err != nil || window.unread() {
			return found, err
		}
		if extra := len(found) + len(records) - n; extra > 0 {
			records = records[extra:]
			from = topology.Offset(records[0].Offset)
		}
		found, sp.to = append(found, records...), from
	}
	return found, nil
}

// page consumes about size records from spans and sorts them by time. The partitions share the
// budget equally, and also the page unless there is a filter, whose matches may all be in one.
func (s *scanner) page(spans []span, size int, newestFirst bool) (rows []record, _ error) {
	read, active := s.oldest, 0
	if newestFirst {
		read = s.newest
	}
	for _, sp := range spans {
		if sp.unread() {
			active++
		}
	}
	left := scanBytes // large records overdraw their partition's share
	for i := range spans {
		if !spans[i].unread() || s.match != nil && left <= 0 {
			continue
		}
		n := size / active
		if s.match != nil {
			n = max(n, size-len(rows))
		}
		s.budget = scanBytes / active
		found, err := read(&spans[i], max(n, 1))
		if err != nil {
			return nil, err
		}
		left -= scanBytes/active - s.budget
		for _, rec := range found {
			rows = append(rows, newRecord(s.topic.Name, spans[i].partition, rec))
		}
	}
	slices.SortFunc(rows, func(a, b record) int {
		return cmp.Or(cmp.Compare(a.Timestamp, b.Timestamp), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Offset, b.Offset))
	})
	if newestFirst {
		slices.Reverse(rows)
	}
	return rows, nil
}
