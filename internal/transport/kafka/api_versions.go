package kafka

import (
	"context"
	"maps"
	"slices"

	"github.com/skeinmq/skein/internal/topology"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// apiTable maps request keys to their handlers.
type apiTable map[int16]api

func newAPITable(cfg *Config) apiTable {
	t := apiTable{}
	apiVersions := func(_ context.Context, c *call, req *kmsg.ApiVersionsRequest) kmsg.Response {
		c.software, c.softwareVersion = req.ClientSoftwareName, req.ClientSoftwareVersion
		return withFeatures(t.advertise(c.session), cfg.Cluster.Level())
	}
	for _, a := range append(supportedAPIs(cfg), handle(0, 4, apiVersions)) {
		t[a.key] = a
	}
	return t
}

// withFeatures adds Skein's feature level (KIP-584). Kafka's own features are left out, because
// clients would take them as a promise of requests that Skein lacks.
func withFeatures(resp *kmsg.ApiVersionsResponse, level topology.FeatureLevel) *kmsg.ApiVersionsResponse {
	const name = "skein.feature.level"
	resp.SupportedFeatures = []kmsg.ApiVersionsResponseSupportedFeature{{Name: name, MinVersion: int16(topology.Level1), MaxVersion: int16(topology.LatestLevel)}}
	resp.FinalizedFeatures = []kmsg.ApiVersionsResponseFinalizedFeature{{Name: name, MinVersionLevel: int16(level), MaxVersionLevel: int16(level)}}
	resp.FinalizedFeaturesEpoch = int64(level) // which only grows
	return resp
}

// rejectVersion responds to an ApiVersions request that is too new. The client then retries with a
// version from the response (KIP-511). Given the whole table, franz-go would skip the retry, and its
// software name would stay unknown.
func (t apiTable) rejectVersion() (kmsg.Response, error) {
	a := t[int16(kmsg.ApiVersions)]
	return &kmsg.ApiVersionsResponse{
		ErrorCode: kerr.UnsupportedVersion.Code,
		ApiKeys:   []kmsg.ApiVersionsResponseApiKey{{ApiKey: a.key, MinVersion: a.min, MaxVersion: a.max}},
	}, nil
}

func (t apiTable) advertise(s *session) *kmsg.ApiVersionsResponse {
	resp := kmsg.NewPtrApiVersionsResponse()
	for _, key := range slices.Sorted(maps.Keys(t)) {
		if kmsg.Key(key) == kmsg.ConsumerGroupHeartbeat && !s.needsKIP848Rejection() {
			continue
		}
		resp.ApiKeys = append(resp.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: key, MinVersion: t[key].min, MaxVersion: t[key].max})
	}
	return resp
}
