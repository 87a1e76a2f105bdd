package source

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// fetchByName is the last version of Fetch that names topics. A source may offer later ones without
// having topic IDs, as Kafka does while inter.broker.protocol.version is below 2.8.
type fetchByName struct{ *kmsg.FetchRequest }

func (fetchByName) MaxVersion() int16 { return 12 }

// Fetch reads committed batches from a broker (M4), without a session. The topics of req need names,
// and IDs if the source has them.
func (s *Source) Fetch(ctx context.Context, broker int32, req *kmsg.FetchRequest) (*kmsg.FetchResponse, error) {
	req.ReplicaID, req.SessionEpoch, req.IsolationLevel = -1, -1, 1
	var versioned kmsg.Request = req
	if slices.ContainsFunc(req.Topics, func(t kmsg.FetchRequestTopic) bool { return t.TopicID == [16]byte{} }) {
		versioned = fetchByName{req}
	}
	resp, err := s.Client.Broker(int(broker)).Request(ctx, versioned)
	if err != nil {
		return nil, err
	}
	fetched := resp.(*kmsg.FetchResponse)
	return fetched, kerr.ErrorForCode(fetched.ErrorCode)
}
