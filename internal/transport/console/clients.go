package console

import (
	"cmp"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// clientKey identifies a client, which usually has several connections.
type clientKey struct{ ID, Protocol, Principal, Host string }

type clientRow struct {
	clientKey
	Since          time.Time
	Connections    []clientConn
	Brokers        []topology.Ordinal
	Groups, Topics []string
}

type clientConn struct {
	Broker topology.Ordinal
	Addr   string
}

type clientsView struct {
	List    list[*clientRow]
	Missing []topology.Ordinal // brokers that did not respond
	Omitted int                // connections beyond the brokers' limit
}

func showClients(r *request) (any, error) {
	if err := r.authorize(core.OpDescribe, core.ResourceCluster, ""); err != nil {
		return nil, err
	}
	var v clientsView
	rows := map[clientKey]*clientRow{}
	for _, result := range r.Connections(r.ctx) {
		if v.Omitted += result.Value.Omitted; result.Err != nil {
			v.Missing = append(v.Missing, result.Broker)
		}
		for _, conn := range result.Value.Open {
			host, _, _ := net.SplitHostPort(conn.Addr)
			for _, a := range conn.Activities {
				key := clientKey{a.ClientID, a.Protocol, a.Principal, host}
				rows[key] = cmp.Or(rows[key], &clientRow{clientKey: key, Since: conn.Since})
				rows[key].addConn(result.Broker, conn)
				rows[key].addReads(r, a.Group, a.Topic)
			}
		}
	}
	for _, row := range rows {
		if row.Protocol == "HTTP" {
			group, topics := r.Subscription(row.Principal, row.ID)
			row.addReads(r, group, topics...)
		}
	}
	sorted := slices.SortedFunc(maps.Values(rows), func(a, b *clientRow) int {
		return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.Host, b.Host), cmp.Compare(a.Principal, b.Principal), cmp.Compare(a.Protocol, b.Protocol))
	})
	v.List = searched(r, sorted, func(c *clientRow) []string {
		return slices.Concat([]string{c.ID, c.Protocol, c.Principal, c.Host}, c.Groups, c.Topics)
	})
	return v, nil
}

func (c *clientRow) addConn(broker topology.Ordinal, conn httpd.Connection) {
	if at := (clientConn{broker, conn.Addr}); len(c.Connections) == 0 || c.Connections[len(c.Connections)-1] != at {
		c.Connections, c.Brokers = append(c.Connections, at), insertSorted(c.Brokers, broker)
	}
	if conn.Since.Before(c.Since) {
		c.Since = conn.Since
	}
}

// addReads omits the groups and topics that the viewer may not describe.
func (c *clientRow) addReads(r *request, group string, topics ...string) {
	if group != "" && r.permits(core.OpDescribe, core.ResourceGroup, group) {
		c.Groups = insertSorted(c.Groups, group)
	}
	for _, topic := range topics {
		if topic != "" && r.permits(core.OpDescribe, core.ResourceTopic, topic) {
			c.Topics = insertSorted(c.Topics, topic)
		}
	}
}

func insertSorted[T cmp.Ordered](set []T, value T) []T {
	if i, found := slices.BinarySearch(set, value); !found {
		return slices.Insert(set, i, value)
	}
	return set
}
