package kafka

import (
	"errors"
	"reflect"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/transport/httpd"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Pools bound the memory of requests by principal. A request moves through them in this order, and
// never waits for an earlier pool while it holds a later one:
//
//  1. Its body is charged to Bodies or ProduceBodies, and its decoding to Decoding.
//  2. Once it is decoded, its memory moves to Fetches or Pending, because it may wait for minutes. If
//     its principal has used its share there, it keeps the first two instead and may not wait.
//  3. A response whose size does not follow from the request's is charged to Responses. Records have
//     the read budget.
type Pools struct {
	Logins *httpd.PendingConns // connections and their requests until they authenticate; may be nil

	Bodies, ProduceBodies, Decoding, Fetches, Pending, Responses *fair.Pool

	FetchSessions *fair.Pool // and share sessions; they outlive their requests; nothing waits for this pool
}

const (
	// A request that may not wait is still given overShareTimeout, which suffices for a quorum write.
	overShareTimeout = 2 * time.Second
	// overSharePause follows a request that could not wait for its result, or its client would spin.
	overSharePause = 250 * time.Millisecond

	freeResponseBytes = 16 << 10 // smaller responses are not counted
	configEntryBytes  = 256      // of a described config
	// maxGroupsBytes limits a response about several groups. It always has the first.
	maxGroupsBytes = 16 << 20
)

var (
	errOverShare    = errors.New("the principal has used its share of the memory for waiting requests")
	errResponseFull = errors.New("the response is full; request this group again")
)

// park moves the memory of a decoded request to the pool for waiting requests.
func (c *conn) park(x *exchange, retained int) {
	pool := c.s.cfg.Pools.Pending
	if key := kmsg.Key(x.key); key == kmsg.Fetch || key == kmsg.ShareFetch {
		pool = c.s.cfg.Pools.Fetches
	}
	// Long polls keep a pool from ever being empty, so a request must not need all of it.
	size := min(int64(retained), pool.Limit()/2)
	x.parked = pool.Lease(x.caller.Principal)
	if x.overShare = x.parked.Grow(size) != nil; x.overShare {
		x.decoded.Resize(min(size, x.decoded.Held()))
		return
	}
	x.decoded.Release()
	if kmsg.Key(x.key) != kmsg.Produce {
		x.encoded.Release()
	}
}

// responseEstimate returns the memory that a handler needs beyond entryBytes for each entry of req.
func responseEstimate(req kmsg.Request) int64 {
	lists := false
	switch r := req.(type) {
	case *kmsg.ListGroupsRequest, *kmsg.DescribeGroupsRequest, *kmsg.DescribeLogDirsRequest, *kmsg.ListConfigResourcesRequest,
		*kmsg.DescribeACLsRequest, *kmsg.DeleteACLsRequest, *kmsg.DescribeClientQuotasRequest, *kmsg.DescribeUserSCRAMCredentialsRequest,
		*kmsg.ConsumerGroupDescribeRequest, *kmsg.DescribeProducersRequest, *kmsg.DescribeTopicPartitionsRequest, *kmsg.ListTransactionsRequest, *kmsg.DescribeTransactionsRequest,
		*kmsg.ShareGroupDescribeRequest, *kmsg.DescribeShareGroupOffsetsRequest:
		lists = true
	case *kmsg.MetadataRequest:
		lists = wantsAllTopics(r) || slices.ContainsFunc(r.Topics, func(t kmsg.MetadataRequestTopic) bool { return t.TopicID != uuid.Nil })
	case *kmsg.DeleteTopicsRequest:
		lists = slices.ContainsFunc(r.Topics, func(t kmsg.DeleteTopicsRequestTopic) bool { return t.TopicID != uuid.Nil })
	case *kmsg.OffsetFetchRequest:
		lists = r.Version < 8 && r.Topics == nil ||
			slices.ContainsFunc(r.Groups, func(g kmsg.OffsetFetchRequestGroup) bool { return g.Topics == nil })
	case *kmsg.DescribeConfigsRequest:
		return int64(len(r.Resources) * len(topicConfigs) * configEntryBytes)
	case *kmsg.CreateTopicsRequest:
		return int64(len(r.Topics) * len(topicConfigs) * configEntryBytes)
	}
	if lists {
		return fair.Unknown
	}
	return 0
}

// responseSize returns about the encoded size of resp, or 0 if the request's memory covers it.
func responseSize(resp kmsg.Response) int {
	switch r := resp.(type) {
	case recordResponse, *kmsg.ProduceResponse:
		return 0
	case *metadataResponse:
		return encodedSize(reflect.ValueOf(r.Brokers)) + metadataSize(r.topics) + 64
	}
	return encodedSize(reflect.ValueOf(resp))
}

// encodedSize returns an upper bound for the encoding of a message, or a part of one.
func encodedSize(v reflect.Value) (n int) {
	const lengthBytes = 4
	switch v.Kind() {
	case reflect.Invalid, reflect.Map: // null, and the tagged fields, which are empty
		return 2
	case reflect.Pointer:
		return encodedSize(v.Elem())
	case reflect.String:
		return lengthBytes + v.Len()
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return lengthBytes + v.Len()
		}
		for i := range v.Len() {
			n += encodedSize(v.Index(i))
		}
		return lengthBytes + n
	case reflect.Struct:
		for i := range v.NumField() {
			n += encodedSize(v.Field(i))
		}
		return n
	}
	return int(v.Type().Size())
}
