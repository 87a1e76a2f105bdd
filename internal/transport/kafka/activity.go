package kafka

import (
	"github.com/skeinmq/skein/internal/transport/httpd"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// maxRecordedTopics bounds the work that recordActivity adds to a fetch.
const maxRecordedTopics = 4

// recordActivity describes the connection for the console's list of clients.
func (c *conn) recordActivity(x *exchange, req kmsg.Request) {
	a := httpd.Activity{Protocol: "Kafka", Principal: x.caller.Principal, ClientID: x.clientID}
	switch req := req.(type) {
	case *kmsg.JoinGroupRequest:
		a.Group = req.Group
	case *kmsg.HeartbeatRequest:
		a.Group = req.Group
	case *kmsg.ConsumerGroupHeartbeatRequest:
		a.Group = req.Group
	case *kmsg.ShareGroupHeartbeatRequest:
		a.Group = req.GroupID
	case *kmsg.FetchRequest:
		for _, t := range req.Topics[:min(len(req.Topics), maxRecordedTopics)] {
			if a.Topic = t.Topic; a.Topic == "" {
				a.Topic = c.s.cfg.Cluster.TopicName(t.TopicID)
			}
			c.pending.Record(a)
		}
	}
	c.pending.Record(a)
}
