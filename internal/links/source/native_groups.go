package source

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"slices"
	"strings"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/lag"
	"github.com/skeinmq/skein/internal/transport/apiclient"
)

// httpAPI is the HTTP API of a Skein source, with the credentials of its Kafka listener.
type httpAPI struct {
	servers []string
	tls     *tls.Config
	sasl    *lag.SASLSettings
}

// client reads the password file again.
func (h *httpAPI) client() (_ *apiclient.Client, err error) {
	c := apiclient.Credentials{TLS: h.tls}
	if s := h.sasl; s != nil && s.Token+s.TokenFile != "" {
		c.Token, c.TokenFile = s.Token, s.TokenFile
	} else if s != nil {
		if c.User, c.Password = s.Username, s.Password; s.PasswordFile != "" {
			c.Password, err = lag.ReadText(s.PasswordFile)
		}
	}
	if err == nil {
		err = c.Check(h.servers)
	}
	if err != nil {
		return nil, err
	}
	return apiclient.New(apiclient.Config{Brokers: strings.Join(h.servers, ","), Credentials: c, AlwaysFailOver: true})
}

// KafkaClusterID returns the ID of a Skein cluster as Kafka clients see it.
func KafkaClusterID(id uuid.UUID) string { return base64.RawURLEncoding.EncodeToString(id[:]) }

// describeNativeGroups adds the groups that the Kafka protocol does not show, and returns their names.
func (s *Source) describeNativeGroups(ctx context.Context, d *Description, topics map[string]manifest.Topic) (names []string) {
	client, err := s.http.client()
	var groups []topology.GroupSummary
	if err == nil {
		defer client.Close()
		groups, _, err = client.Groups(ctx)
	}
	if err != nil {
		d.problem("list groups at http-servers: %v", err)
	} else if id, _ := uuid.Parse(client.ClusterID()); KafkaClusterID(id) != d.ClusterID {
		d.problem("http-servers belong to another cluster than servers")
		return nil
	}
	for _, summary := range groups {
		if summary.Kafka != nil || !s.Groups.Match(summary.Name) {
			continue
		}
		names = append(names, summary.Name)
		if !slices.ContainsFunc(summary.Topics, func(name string) bool { return topics[name].Name != "" }) {
			continue
		}
		detail, _, err := client.Group(ctx, summary.Name)
		var settings topology.GroupSettings
		if err == nil {
			settings, _, err = client.GroupSettings(ctx, summary.Name)
		}
		if err != nil {
			d.problem("group %s: %v", summary.Name, err)
			continue
		}
		g, retries := manifest.Group{Name: summary.Name}, 0
		for _, p := range detail.Partitions {
			if _, ok := topics[p.Topic]; ok && p.Committed != nil {
				g.Offsets, retries = append(g.Offsets, manifest.Offset{Topic: p.Topic, Partition: p.Partition, Offset: *p.Committed}), retries+p.Retries
			}
		}
		if settings != topology.DefaultGroupSettings(g.Name) {
			g.Settings = &topology.GroupSettingsChange{
				MaxDeliveries: &settings.MaxDeliveries, RetryDelay: &settings.RetryDelay, RetryDelayMax: &settings.RetryDelayMax,
				DeadLetterTopic: &settings.DeadLetterTopic, CountTimeouts: &settings.CountTimeouts,
			}
		}
		if d.Groups = append(d.Groups, g); retries > 0 {
			d.note("group %s: %d records await redelivery, which would not happen here", g.Name, retries)
		}
	}
	return names
}
