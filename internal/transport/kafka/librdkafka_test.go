//go:build integration

package kafka_test

import (
	"testing"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestSilenceAfterAddOffsetsDisconnectsLibrdkafka(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	b := nodetest.Start(t)
	addOffsets := func(software string, then ...kmsg.Request) rawConn {
		c := dialRaw(t, b)
		requests := append([]kmsg.Request{
			&kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: software, ClientSoftwareVersion: "2.16.0"},
			&kmsg.AddOffsetsToTxnRequest{TransactionalID: "billing", Group: "billing"},
		}, then...)
		for _, req := range requests {
			c.send(encodeRequest(req, 1))
		}
		for range requests {
			c.receive()
		}
		return c
	}
	open := []rawConn{addOffsets("kgo"), addOffsets("librdkafka", &kmsg.EndTxnRequest{TransactionalID: "billing"})}
	addOffsets("librdkafka", &kmsg.AddPartitionsToTxnRequest{TransactionalID: "billing"}).wantClosed()
	for _, c := range open {
		c.send(encodeRequest(&kmsg.ApiVersionsRequest{}, 2))
		c.receive()
	}
}
