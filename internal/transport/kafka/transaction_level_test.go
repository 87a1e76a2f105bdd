package kafka

import (
	"errors"
	"slices"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

type clusterAtLevel struct {
	Cluster
	level topology.FeatureLevel
}

func (c *clusterAtLevel) Level() topology.FeatureLevel { return c.level }
func (c *clusterAtLevel) Brokers() []Broker            { return nil }

func TestTransactionsNeedLevel4(t *testing.T) {
	cluster := &clusterAtLevel{level: topology.Level3}
	apis, c := newAPITable(&Config{Cluster: cluster}), &call{session: &session{}}
	var closed error
	c.login.disconnect = func(cause error) { closed = cause }
	serve := func(req kmsg.Request) kmsg.Response {
		resp, _ := apis[req.Key()].start(t.Context(), c, req)()
		return resp
	}
	advertised := func() (requests, feature bool) {
		resp := serve(&kmsg.ApiVersionsRequest{Version: 3}).(*kmsg.ApiVersionsResponse)
		return slices.ContainsFunc(resp.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool { return k.ApiKey == kmsg.EndTxn.Int16() }),
			slices.ContainsFunc(resp.FinalizedFeatures, func(f kmsg.ApiVersionsResponseFinalizedFeature) bool { return f.Name == "transaction.version" })
	}
	find := func(version int16) error {
		resp := serve(&kmsg.FindCoordinatorRequest{Version: version, CoordinatorType: transactionKey, CoordinatorKeys: []string{"tx"}})
		return kerr.ErrorForCode(resp.(*kmsg.FindCoordinatorResponse).Coordinators[0].ErrorCode)
	}

	if requests, feature := advertised(); requests || feature {
		t.Errorf("level 3 advertises the requests (%t) or the feature (%t)", requests, feature)
	}
	init := serve(&kmsg.InitProducerIDRequest{TransactionalID: new("tx")}).(*kmsg.InitProducerIDResponse)
	if init.ErrorCode != kerr.TransactionalIDAuthorizationFailed.Code || find(2) != kerr.TransactionalIDAuthorizationFailed || find(4) != kerr.UnsupportedVersion {
		t.Errorf("level 3 must fail the client: got %+v, %v and %v", init, find(2), find(4))
	}

	cluster.level = topology.Level4
	if err := find(4); err != kerr.CoordinatorNotAvailable || !errors.Is(closed, errStaleVersions) {
		t.Errorf("a connection from before the upgrade got %v, and was closed with %v", err, closed)
	}
	if requests, feature := advertised(); !requests || !feature {
		t.Errorf("level 4 advertises the requests: %t, the feature: %t", requests, feature)
	}
}
