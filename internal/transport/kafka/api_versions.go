package kafka

import (
	"context"
	"maps"
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// apiTable maps request keys to their handlers.
type apiTable map[int16]api

func newAPITable(cfg *Config) apiTable {
	t := apiTable{}
	apiVersions := func(_ context.Context, c *call, req *kmsg.ApiVersionsRequest) kmsg.Response {
		c.software, c.softwareVersion = req.ClientSoftwareName, req.ClientSoftwareVersion
		return withFeatures(t.advertise(), cfg.Cluster.Level())
	}
	for _, a := range append(supportedAPIs(cfg), handle(0, 4, apiVersions)) {
		t[a.key] = a
	}
	return t
}

// withFeatures adds Skein's feature level (KIP-584), and those of Kafka's features by which clients
// choose a protocol. The others would promise requests that Skein lacks.
func withFeatures(resp *kmsg.ApiVersionsResponse, level topology.FeatureLevel) *kmsg.ApiVersionsResponse {
	const name = topology.KafkaLevelFeature
	resp.SupportedFeatures = []kmsg.ApiVersionsResponseSupportedFeature{{Name: name, MinVersion: int16(topology.BaseLevel), MaxVersion: int16(topology.LatestLevel)}}
	resp.FinalizedFeatures = []kmsg.ApiVersionsResponseFinalizedFeature{{Name: name, MinVersionLevel: int16(level), MaxVersionLevel: int16(level)}}
	add := func(name string, version int16) {
		resp.SupportedFeatures = append(resp.SupportedFeatures, kmsg.ApiVersionsResponseSupportedFeature{Name: name, MinVersion: version, MaxVersion: version})
		resp.FinalizedFeatures = append(resp.FinalizedFeatures, kmsg.ApiVersionsResponseFinalizedFeature{Name: name, MinVersionLevel: version, MaxVersionLevel: version})
	}
	add("transaction.version", 2) // KIP-890
	add("group.version", 1)       // KIP-848
	add("share.version", 2)       // KIP-932 and KIP-1191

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

func (t apiTable) advertise() *kmsg.ApiVersionsResponse {
	resp := kmsg.NewPtrApiVersionsResponse()
	for _, key := range slices.Sorted(maps.Keys(t)) {
		resp.ApiKeys = append(resp.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: key, MinVersion: t[key].min, MaxVersion: t[key].max})
	}
	return resp
}
