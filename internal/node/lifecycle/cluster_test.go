package lifecycle

import (
	"context"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/discovery"
)

// transport implements call.Transport.
type transport func(ctx context.Context, to topology.Ordinal, name string, body []byte) ([]byte, error)

func (f transport) Call(ctx context.Context, to topology.Ordinal, name string, body []byte) ([]byte, error) {
	return f(ctx, to, name, body)
}

// fakeOwner reports a cluster size, and whether this broker is a replica no more.
type fakeOwner struct {
	Ownership
	info     topology.BrokerInfo
	released bool
}

func (o *fakeOwner) Self() topology.BrokerInfo { return o.info }
func (o *fakeOwner) Released() bool            { return o.released }

// memberOfThree returns the membership of a broker in a static list.
func memberOfThree(t *testing.T, self topology.Ordinal) *Membership {
	list, err := discovery.NewStatic(self, []string{"a", "b", "c"})
	if err != nil {
		t.Fatal(err)
	}
	return &Membership{Discoverer: list, Owner: &fakeOwner{}}
}

// healthyStatuses returns what three brokers report of the range that they replicate.
func healthyStatuses() (list []topology.BrokerStatus) {
	g := topology.Generation{Version: 1, ClusterSize: 3, Replicas: []topology.Replica{{Ordinal: 0}, {Ordinal: 1}, {Ordinal: 2}}}
	for o := range topology.Ordinal(3) {
		r := topology.RangeStatus{Generation: g, State: topology.RangeOpen}
		for _, replica := range g.Replicas {
			if o == g.Leader || o == replica.Ordinal {
				r.Replicas = append(r.Replicas, topology.ReplicaStatus{Ordinal: replica.Ordinal, Connected: true, InStep: true})
			}
		}
		list = append(list, topology.BrokerStatus{Ordinal: o, Ready: true, Ranges: []topology.RangeStatus{r}})
	}
	return list
}
