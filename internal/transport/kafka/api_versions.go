package kafka

import (
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// apiTable maps request keys to their handlers.
type apiTable map[int16]api

func newAPITable(cfg *Config) apiTable {
	t := apiTable{}
	for _, a := range append(supportedAPIs(cfg), handle(0, 4, t.apiVersions)) {
		t[a.key] = a
	}
	return t
}

func (t apiTable) apiVersions(_ context.Context, c *call, req *kmsg.ApiVersionsRequest) kmsg.Response {
	c.software, c.softwareVersion = req.ClientSoftwareName, req.ClientSoftwareVersion
	return t.advertise()
}

// rejectVersion responds to an ApiVersions request that is too new. The client then retries with a
// version from the response (KIP-511).
func (t apiTable) rejectVersion() (kmsg.Response, error) {
	resp := t.advertise()
	resp.ErrorCode = kerr.UnsupportedVersion.Code
	return resp, nil
}

func (t apiTable) advertise() *kmsg.ApiVersionsResponse {
	resp := kmsg.NewPtrApiVersionsResponse()
	for _, key := range slices.Sorted(maps.Keys(t)) {
		resp.ApiKeys = append(resp.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: key, MinVersion: t[key].min, MaxVersion: t[key].max})
	}
	return resp
}
