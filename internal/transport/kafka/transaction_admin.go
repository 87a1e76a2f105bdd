package kafka

import (
	"context"
	"reflect"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/base/pattern"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// transactionStates are the states that Kafka knows. The last two never occur here.
var transactionStates = []core.TxnState{
	core.TxnEmpty, core.TxnOngoing, core.TxnPrepareCommit, core.TxnPrepareAbort, core.TxnCompleteCommit, core.TxnCompleteAbort,
	"PrepareEpochFence", "Dead",
}

var (
	listTransactionErrors = append(errorMap{
		{topology.ErrUnavailable, kerr.CoordinatorLoadInProgress},
		{topology.ErrUnauthenticated, kerr.TransactionalIDAuthorizationFailed},
	}, transactionErrors...)

	markerErrors = errorMap{
		{core.ErrStaleEpoch, kerr.InvalidProducerEpoch},
		{core.ErrTxnState, kerr.InvalidTxnState},
		{topology.ErrForbidden, kerr.ClusterAuthorizationFailed},
		{topology.ErrUnauthenticated, kerr.ClusterAuthorizationFailed},
	}
)

// idMatchTimeout bounds the matching of a pattern against all transactional ids of a broker.
const idMatchTimeout = 2 * time.Second

func listTransactions(ctx context.Context, c *call, req *kmsg.ListTransactionsRequest) kmsg.Response {
	all, err := c.cfg.Core.Transactions.List(ctx, c.caller, core.TxnFilter{Local: true})
	if text := emptyIfNull(req.TransactionalIDPattern); text != "" && err == nil {
		re, invalid := pattern.Compile(text)
		if invalid != nil {
			return &kmsg.ListTransactionsResponse{ErrorCode: kerr.InvalidRegularExpression.Code}
		}
		matching, cancel := context.WithTimeout(ctx, idMatchTimeout)
		defer cancel()
		all = slices.DeleteFunc(all, func(t core.Transaction) bool { return matching.Err() != nil || !re.MatchString(t.ID) })
		if matching.Err() != nil {
			all, err = nil, topology.ErrUnavailable
		}
	}
	resp := &kmsg.ListTransactionsResponse{ErrorCode: listTransactionErrors.code(err)}
	states := map[core.TxnState]bool{}
	for _, name := range req.StateFilters {
		if state := core.TxnState(name); !states[state] && !slices.Contains(transactionStates, state) {
			resp.UnknownStateFilters = append(resp.UnknownStateFilters, name)
		}
		states[core.TxnState(name)] = true
	}
	slices.Sort(req.ProducerIDFilters)
	for _, t := range all {
		_, named := slices.BinarySearch(req.ProducerIDFilters, t.ProducerID)
		oldEnough := req.DurationFilterMillis < 0 || time.Now().UnixMilli()-startMillis(t) > req.DurationFilterMillis
		if oldEnough && (named || len(req.ProducerIDFilters) == 0) && (states[t.State] || len(states) == 0) {
			resp.TransactionStates = append(resp.TransactionStates, kmsg.ListTransactionsResponseTransactionState{
				TransactionalID: t.ID, ProducerID: t.ProducerID, TransactionState: string(t.State),
			})
		}
	}
	return resp
}

func startMillis(t core.Transaction) int64 {
	if t.Started.IsZero() {
		return -1
	}
	return t.Started.UnixMilli()
}

func describeTransactions(ctx context.Context, c *call, req *kmsg.DescribeTransactionsRequest) kmsg.Response {
	resp, size := kmsg.NewPtrDescribeTransactionsResponse(), 0
	for _, id := range req.TransactionalIDs {
		out := kmsg.DescribeTransactionsResponseTransactionState{TransactionalID: id, ErrorCode: transactionErrors.code(errResponseFull)}
		if size < maxGroupsBytes {
			out = describeTransaction(ctx, c, id)
			size += encodedSize(reflect.ValueOf(out))
		}
		resp.TransactionStates = append(resp.TransactionStates, out)
	}
	return resp
}

func describeTransaction(ctx context.Context, c *call, id string) kmsg.DescribeTransactionsResponseTransactionState {
	t, err := c.cfg.Core.Transactions.Describe(ctx, c.caller, id)
	out := kmsg.DescribeTransactionsResponseTransactionState{TransactionalID: id, ErrorCode: transactionErrors.code(err)}
	if err != nil {
		return out
	}
	out.State, out.TimeoutMillis, out.StartTimestamp = string(t.State), int32(t.TimeoutMS), startMillis(t)
	out.ProducerID, out.ProducerEpoch = t.ProducerID, t.Epoch
	// Kafka shows a group as its partition of the offsets topic.
	if offsets, visible := c.offsetsTopic(); visible {
		for _, group := range t.Groups {
			t.Partitions = append(t.Partitions, core.TxnPartition{Topic: offsets.Name, Partition: offsets.PartitionOf(token.OfString(group))})
		}
	}
	for i, p := range slices.DeleteFunc(t.Partitions, seenBefore[core.TxnPartition]()) {
		if i == 0 || p.Topic != t.Partitions[i-1].Topic {
			out.Topics = append(out.Topics, kmsg.DescribeTransactionsResponseTransactionStateTopic{Topic: p.Topic})
		}
		topic := &out.Topics[len(out.Topics)-1]
		topic.Partitions = append(topic.Partitions, int32(p.Partition))
	}
	return out
}

// writeTxnMarkers serves `kafka-transactions.sh abort`. Only a coordinator may commit.
func writeTxnMarkers(ctx context.Context, c *call, req *kmsg.WriteTxnMarkersRequest) kmsg.Response {
	resp := kmsg.NewPtrWriteTxnMarkersResponse()
	for _, m := range req.Markers {
		out, aborted := kmsg.WriteTxnMarkersResponseMarker{ProducerID: m.ProducerID}, false
		for _, t := range m.Topics {
			topic := kmsg.WriteTxnMarkersResponseMarkerTopic{Topic: t.Topic}
			for _, p := range t.Partitions {
				var err error
				if m.Committed {
					err = kerr.InvalidRequest
				} else if !aborted { // otherwise the coordinator is aborting all its partitions
					err = c.cfg.Core.Transactions.AbortAt(ctx, c.caller, core.ProducerEpoch{ID: m.ProducerID, Epoch: m.ProducerEpoch}, t.Topic, topology.Partition(p))
					aborted = err == nil
				}
				topic.Partitions = append(topic.Partitions, kmsg.WriteTxnMarkersResponseMarkerTopicPartition{Partition: p, ErrorCode: markerErrors.code(err)})
			}
			out.Topics = append(out.Topics, topic)
		}
		resp.Markers = append(resp.Markers, out)
	}
	return resp
}
