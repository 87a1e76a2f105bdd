package producehttp

import (
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/recordjson"
	"github.com/skeinmq/skein/internal/core/topology"
)

// The media types of Confluent REST Proxy's produce requests.
const (
	typeProxyJSON   = "application/vnd.kafka.json.v2+json"
	typeProxyBinary = "application/vnd.kafka.binary.v2+json"
)

const (
	warningProxyPartition = `the "partition" field of records is ignored; use ?partition=`
	warningProxyLabel     = `the body has REST Proxy's Content-Type but does not begin with "records", so it is one record; add split=none to silence this warning`
)

func (k bodyKind) isProxy() bool { return k == bodyProxyJSON || k == bodyProxyBinary }

// checkProxyLabel makes a body one record if it has only the media type of a REST Proxy request.
func (r *request) checkProxyLabel(text []byte) {
	if r.kind.isProxy() && !beginsLikeProxyRequest(text) {
		r.kind = bodyOpaque
		r.warnOperator(warningProxyLabel)
	}
}

// beginsLikeProxyRequest looks at the first field, because any event can have the word "records" further on.
func beginsLikeProxyRequest(b []byte) bool {
	return startsWith(b, "{", `"records"`) || isEnvelope(b)
}

// decodeProxyRecords adds the records of a REST Proxy request, with the timestamp and headers of like.
// Its key is the default.
func (r *request) decodeProxyRecords(to core.RecordSink, like recordbatch.Record, limit int) error {
	format := recordjson.ProxyJSON
	if r.kind == bodyProxyBinary {
		format = recordjson.ProxyBinary
	}
	warned := false
	return r.decoder.DecodeProxy(r.body, format, func(in recordjson.ProxyRecord) error {
		if !warned && !r.goesTo(in.Partition) {
			warned = true
			r.warnOperator(warningProxyPartition)
		}
		rec := like
		rec.Value = in.Value
		switch {
		case in.Key == nil:
		case format == recordjson.ProxyBinary:
			rec.Key = r.keyAsJSON(in.Key)
		default:
			rec.Key = in.Key
		}
		err := r.addChecked(to, &rec, limit)
		r.decoded++
		if to.Discarding() {
			r.decoder.Reset()
		}
		return err
	})
}

// goesTo reports whether the request satisfies a record's choice of partition, which may be nil.
func (r *request) goesTo(partition *int32) bool {
	if partition == nil {
		return true
	}
	return r.HasPartition && r.Partition == topology.Partition(*partition)
}
