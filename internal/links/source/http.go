package source

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"net"
	"net/http"
	"strings"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/lag"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// httpAPI is the HTTP API of a Skein source, with the credentials of its Kafka listener, or a schema
// registry.
type httpAPI struct {
	servers []string
	tls     *tls.Config
	sasl    *lag.SASLSettings
	dial    Dialer // nil for TCP
}

// Dialer has the signature of net.Dialer.DialContext.
type Dialer = func(ctx context.Context, network, addr string) (net.Conn, error)

// DialWith makes a link without TLS reach servers and http-servers over a simulated network.
func (l *Link) DialWith(dial Dialer) {
	l.options = append(l.options, kgo.Dialer(dial))
	if l.http != nil {
		l.http.dial = dial
	}
}

// credentials reads the files again.
func (h *httpAPI) credentials() (c apiclient.Credentials, err error) {
	c.TLS = h.tls
	if s := h.sasl; s != nil && s.Token+s.TokenFile != "" {
		c.Token, err = lag.ReadSecret(s.Token, s.TokenFile)
	} else if s != nil {
		c.User = s.Username
		c.Password, err = lag.ReadSecret(s.Password, s.PasswordFile)
	}
	if err == nil {
		err = c.Check(h.servers)
	}
	return c, err
}

func (h *httpAPI) client() (*apiclient.Client, error) {
	c, err := h.credentials()
	if err != nil {
		return nil, err
	}
	cfg := apiclient.Config{Brokers: strings.Join(h.servers, ","), Credentials: c, AlwaysFailOver: true}
	if h.dial != nil {
		cfg.Transport = &http.Transport{DialContext: h.dial, MaxIdleConnsPerHost: 256}
	}
	return apiclient.New(cfg)
}

// KafkaClusterID returns the ID of a Skein cluster as Kafka clients see it.
func KafkaClusterID(id uuid.UUID) string { return base64.RawURLEncoding.EncodeToString(id[:]) }

// connectHTTP returns a client of a broker in http-servers that responds, and belongs to the source.
// The caller closes it.
func (s *Source) connectHTTP(ctx context.Context) (*apiclient.Client, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{}
	meta, err := req.RequestWith(ctx, s.Client)
	if err != nil {
		return nil, err
	}
	client, err := s.http.client()
	if err != nil {
		return nil, err
	}
	_, err = client.WhoAmI(ctx) // every response names the cluster
	if id, _ := uuid.Parse(client.ClusterID()); meta.ClusterID != nil && KafkaClusterID(id) == *meta.ClusterID {
		return client, nil
	} else if err == nil {
		err = errors.New("http-servers belong to another cluster than servers")
	}
	client.Close()
	return nil, err
}
