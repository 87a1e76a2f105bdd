package kafka

import (
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// maxGatheredBytes limits the responses that one request collects from other brokers.
const maxGatheredBytes = 64 << 20

// gathered wraps the handler of a request that clients send to each broker, and that names none.
// Behind one address a client cannot reach each broker, so every response covers all of them. merge
// adds a broker's response to the result, and returns its error code.
func gathered[R kmsg.Response](s *Server, local api, unavailable *kerr.Error, merge func(all, one R, from topology.Ordinal) int16, fail func(R, int16)) api {
	wrapped := local
	wrapped.start = func(ctx context.Context, c *call, req kmsg.Request) finisher {
		finish := local.start(ctx, c, req)
		if c.relayed {
			return finish
		}
		return func() (kmsg.Response, error) {
			ctx, cancel := context.WithTimeout(ctx, requestTimeout)
			defer cancel()
			own, _ := finish() // these handlers always respond
			all := req.ResponseKind().(R)
			code, left := merge(all, own.(R), s.cfg.Self), maxGatheredBytes
			for _, b := range s.cfg.Cluster.Brokers() {
				if b.Ordinal == s.cfg.Self || code != 0 {
					continue
				}
				one, err := s.askPeer(ctx, b.Ordinal, c.session, req, &left)
				if err != nil {
					s.warnings.Warn().Err(err).Str("api", kmsg.NameForKey(req.Key())).Msg("cannot collect the responses of all brokers")
					code = unavailable.Code
				} else {
					code = merge(all, one.(R), b.Ordinal)
				}
			}
			if code != 0 {
				all = req.ResponseKind().(R)
				fail(all, code)
			}
			return all, nil
		}
	}
	return wrapped
}

// gatherLists makes the listener's lists cover the cluster.
func (s *Server) gatherLists() {
	groups, transactions, logDirs := int16(kmsg.ListGroups), int16(kmsg.ListTransactions), int16(kmsg.DescribeLogDirs)
	local := s.apis[groups]
	s.apis[groups] = gathered(s, local, kerr.CoordinatorLoadInProgress,
		func(all, one *kmsg.ListGroupsResponse, _ topology.Ordinal) int16 {
			all.Groups = append(all.Groups, one.Groups...)
			return one.ErrorCode
		},
		func(r *kmsg.ListGroupsResponse, code int16) { r.ErrorCode = code })
	s.apis[groups] = s.listInTurns(local, s.apis[groups])
	s.apis[transactions] = gathered(s, s.apis[transactions], kerr.CoordinatorLoadInProgress,
		func(all, one *kmsg.ListTransactionsResponse, _ topology.Ordinal) int16 {
			all.TransactionStates, all.UnknownStateFilters = append(all.TransactionStates, one.TransactionStates...), one.UnknownStateFilters
			return one.ErrorCode
		},
		func(r *kmsg.ListTransactionsResponse, code int16) { r.ErrorCode = code })
	s.apis[logDirs] = gathered(s, s.apis[logDirs], kerr.BrokerNotAvailable,
		func(all, one *kmsg.DescribeLogDirsResponse, from topology.Ordinal) int16 {
			for _, dir := range one.Dirs {
				dir.Dir = fmt.Sprintf("broker-%d:%s", from, dir.Dir)
				all.Dirs = append(all.Dirs, dir)
			}
			return one.ErrorCode
		},
		func(r *kmsg.DescribeLogDirsResponse, code int16) { r.ErrorCode = code })
}

// exporterClientID is the fixed client id of kafka_exporter.
const exporterClientID = "kafka_exporter"

// listInTurns serves ListGroups to kafka_exporter, which sends one to each broker, describes the
// result on the same connection, and fails its scrape if a group occurs twice. A principal's requests
// get the groups of each broker in turn, so as many requests as there are brokers yield each group
// once, whichever brokers they reach. Other clients get the whole list, because concurrent callers
// that shared the turns would each miss some groups.
func (s *Server) listInTurns(local, whole api) api {
	var turns [1024]atomic.Uint32 // by a hash of the principal
	wrapped := whole
	wrapped.start = func(ctx context.Context, c *call, req kmsg.Request) finisher {
		brokers := s.cfg.Cluster.Brokers()
		if c.clientID != exporterClientID || len(brokers) == 0 {
			return whole.start(ctx, c, req)
		}
		turn := turns[crc32.ChecksumIEEE([]byte(c.caller.Principal))%uint32(len(turns))].Add(1)
		to := brokers[turn%uint32(len(brokers))].Ordinal
		if to == s.cfg.Self {
			return local.start(ctx, c, req)
		}
		return func() (kmsg.Response, error) { // the exporter ignores error codes, but not a disconnect
			return s.askPeer(ctx, to, c.session, req, new(maxGatheredBytes))
		}
	}
	return wrapped
}

// askPeer sends one request on behalf of a client, and subtracts the size of the response from left.
func (s *Server) askPeer(ctx context.Context, to topology.Ordinal, client *session, req kmsg.Request, left *int) (kmsg.Response, error) {
	t, err := s.openTunnel(ctx, to, client)
	if err != nil {
		return nil, err
	}
	defer t.close()
	_ = t.nc.SetDeadline(time.Now().Add(requestTimeout))
	if _, err := t.nc.Write(new(kmsg.RequestFormatter).AppendRequest(nil, req, 0)); err != nil {
		return nil, err
	}
	body, err := readSized(t.in, *left)
	if err != nil {
		return nil, err
	}
	*left -= len(body)
	resp, r := req.ResponseKind(), kbin.Reader{Src: body}
	if r.Int32(); resp.IsFlexible() { // correlation id
		kmsg.SkipTags(&r)
	}
	return resp, cmp.Or(resp.ReadFrom(r.Src), r.Complete())
}
