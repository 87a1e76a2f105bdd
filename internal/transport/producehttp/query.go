package producehttp

import (
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordjson"
	"github.com/skeinmq/skein/internal/core/topology"
)

// queryParameters are the parameters that readQuery understands. The router resolves their aliases.
var queryParameters = slices.Concat(
	[]string{"partitionKey", "partition", "expectedOffset", "batchPartitions", "timestamp", delayParam, deliverAtParam, "split", keyFieldParam},
	schemaParameters, []string{"topicId", keepHeadersParam},
)

// requestHeaders are the headers that the produce route documents.
var requestHeaders = []string{headerPlacedWith, "Idempotency-Key", "Skein-Header", "Content-Encoding"}

// readQuery parses a raw query. The first non-empty value of a parameter wins.
func (r *request) readQuery(query string) error {
	for pair := range strings.SplitSeq(query, "&") {
		name, value, _ := strings.Cut(pair, "=")
		name, err := url.QueryUnescape(name)
		if err != nil {
			return core.Invalid("query: %w", err)
		}
		// An unset variable in a script must not turn off a condition, a schema, a delay or the keys.
		strict := name == "expectedOffset" || name == "schema" || name == "keySchema" || name == delayParam || name == deliverAtParam || name == keyFieldParam
		if value == "" && !strict || !slices.Contains(queryParameters, name) {
			continue
		}
		if name == "timestamp" || name == deliverAtParam {
			value = keepZoneSign(value)
		}
		if value, err = url.QueryUnescape(value); err != nil {
			return core.Invalid("%s: %w", name, err)
		}
		if err := r.setParameter(name, value); err != nil {
			return err
		}
	}
	return nil
}

// keepZoneSign escapes a + that is a sign, as in 2026-01-01T08:00:00+01:00. Only after the date does
// it stand for a space.
func keepZoneSign(value string) string {
	if i := strings.LastIndexByte(value, '+'); i >= 0 && i != len(time.DateOnly) && i+1 < len(value) && value[i+1]-'0' <= 9 {
		return value[:i] + "%2B" + value[i+1:]
	}
	return value
}

func (r *request) setParameter(name, value string) (err error) {
	switch {
	case name == "partitionKey" && r.key == nil:
		return r.setKey(name, value)
	case name == keyFieldParam && r.keyField == "":
		return r.setKeyField(value)
	case name == "partition" && !r.HasPartition:
		p, err := strconv.ParseUint(value, 10, 31)
		if err != nil {
			return core.Invalid("partition %.40q: must be a partition number of the topic", value)
		}
		r.Partition, r.HasPartition = topology.Partition(p), true
	case name == "batchPartitions" && r.encoded.BatchPartitions == nil:
		return r.setBatchPartitions(value)
	case name == "timestamp" && r.timestamp == core.NoTimestamp:
		return r.setTimestamp(value)
	case name == delayParam, name == deliverAtParam:
		return r.setDelay(name, value)
	case name == "split" && r.split == "":
		if r.split, err = units.ParseEnum(value, splitLines, splitArray, splitJSON, splitNone); err != nil {
			return core.Invalid("split: %w", err)
		}
	case name == "expectedOffset":
		n, err := strconv.ParseUint(value, 10, 63)
		if err != nil || r.ExpectedOffset != nil && *r.ExpectedOffset != topology.Offset(n) {
			return core.Invalid("expectedOffset %.40q: must be one offset, 0 or higher", value)
		}
		r.ExpectedOffset = new(topology.Offset(n))
	case slices.Contains(schemaParameters, name):
		return r.schemas.set(name, value)
	case name == keepHeadersParam:
		return r.addKeepHeaders(value)
	case name == "topicId" && r.TopicID == uuid.Nil:
		if r.TopicID, err = uuid.Parse(value); err != nil {
			return core.Invalid("topicId %.40q: must be a UUID", value)
		}
	}
	return nil
}

// maxBatchPartitions limits the batches of a request for several partitions.
const maxBatchPartitions = 256

func (r *request) setBatchPartitions(list string) error {
	for item := range strings.SplitSeq(list, ",") {
		p, err := strconv.ParseUint(item, 10, 31)
		if err != nil || len(r.encoded.BatchPartitions) == maxBatchPartitions {
			return core.Invalid("batchPartitions %.40q: must be up to %d partition numbers, separated by commas", list, maxBatchPartitions)
		}
		r.encoded.BatchPartitions = append(r.encoded.BatchPartitions, topology.Partition(p))
	}
	return nil
}

func (r *request) setKey(source, key string) error {
	if err := topology.CheckName(source, key); err != nil {
		return err
	}
	r.keyBuf = append(r.keyBuf[:0], key...)
	r.key = r.keyBuf
	return nil
}

// setTimestamp parses a time or, as published clients send it, microseconds since the epoch.
func (r *request) setTimestamp(value string) error {
	if us, err := strconv.ParseInt(strings.TrimSpace(value), 10, 64); err == nil && us >= 0 {
		r.checkTimestamp(us, time.Microsecond)
		r.timestamp = us / 1000
		return nil
	}
	t, err := units.ParseTime(value, time.UTC)
	if err != nil || t.UnixMilli() < 0 || t.UnixMilli() > recordjson.MaxTimestamp {
		return core.Invalid("timestamp %.40q: must be an RFC 3339 time after 1970, or microseconds since the epoch", value)
	}
	r.timestamp = t.UnixMilli()
	r.checkTimestamp(r.timestamp, time.Millisecond)
	return nil
}
