//go:build cluster

package security

import (
	"fmt"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/test/harness"
)

// testHostAndSubject also covers the brokers that proxy to the partition's leader.
func (p *probe) testHostAndSubject(t *testing.T) {
	from := func(host string, acl core.ACL) core.ACL { acl.Host = host; return acl }
	p.brokers[0].CreateTopic(t, "app-origin", 1, "")
	p.grant(t, "User:CN=near", from("127.0.0.0/8", onApp(core.ResourceTopic, core.OpAll)), from("127.0.0.0/8", onApp(core.ResourceGroup, core.OpRead)))
	p.grant(t, "Cert:far", from("192.0.2.1", onApp(core.ResourceTopic, core.OpAll)))
	near, far := newLogin(t, p.security.ClientTLS(t, "near"), false), newLogin(t, p.security.ClientTLS(t, "far"), false)
	_, other := p.user(t)
	const produce = "POST /v1/topic/app-origin/messages"
	for i, b := range p.brokers {
		addr, consumer := b.Addr(harness.ConsumePort), fmt.Sprintf("?consumerId=origin%d", i)
		p.expect(t, 200, near, addr, fmt.Sprintf("POST /v1/consumer/register%s&group=app-origin%d&topic=app-origin&onNewGroup=startFromLatest", consumer, i), "")
		p.expect(t, 204, near, addr, "POST /v1/consumer/poll"+consumer+"&wait=100ms", "")
		p.expect(t, 200, near, b.Addr(harness.ProducePort), produce, "1")
		p.expect(t, 200, near, addr, "POST /v1/consumer/poll"+consumer+"&wait=10s", "")
		p.expect(t, 200, near, addr, "GET /v1/topic/app-origin/partitions/0/records", "")
		p.expect(t, 200, near, addr, "POST /v1/consumer/goodbye"+consumer, "")

		p.expect(t, 403, far, b.Addr(harness.ProducePort), produce, "1", "Skein-Client-Address", "192.0.2.1")
		// A token on the same connection replaces the certificate's subject too.
		p.expect(t, 403, near.with(other.authorization), b.Addr(harness.ProducePort), produce, "1")
	}
}
