package lifecycle

import (
	"context"
	"errors"
	"testing"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/localdb"
)

// levelStore keeps the levels of one broker in memory.
type levelStore struct{ id localdb.Identity }

func (s *levelStore) Identity() localdb.Identity { return s.id }

func (s *levelStore) RaiseLevels(to topology.FeatureLevels) (bool, error) {
	s.id.Level, s.id.Schema = max(s.id.Level, to.Active), max(s.id.Schema, int(to.Required))
	return true, nil
}

type currentPeers struct{ Peers }

func (currentPeers) Peer(topology.Ordinal) (topology.BrokerInfo, bool) {
	return topology.BrokerInfo{Levels: topology.FeatureLevels{Supported: topology.LatestLevel}}, true
}

// The upgrade is interrupted at each of its four calls, and then repeated.
func TestLevelIsActiveOnlyAfterAllBrokersRequireIt(t *testing.T) {
	for failing := range 4 {
		var brokers [3]*Levels
		var sets [3]*call.Set
		sent := 0
		peers := transport(func(ctx context.Context, to topology.Ordinal, name string, body []byte) ([]byte, error) {
			if sent++; sent == failing+1 {
				return nil, topology.ErrUnavailable
			}
			return sets[to].Calls()[name](ctx, 0, body)
		})
		all := func() []topology.Ordinal { return []topology.Ordinal{0, 1, 2} }
		for _, o := range all() {
			brokers[o] = &Levels{DB: &levelStore{}, Peers: currentPeers{}, Members: memberOfThree(t, o), Live: all, Replicas: all}
			sets[o] = call.NewSet(o, peers)
			brokers[o].Register(sets[o])
		}
		count := func() (required, active int) {
			for _, b := range brokers {
				stored := b.DB.Identity()
				if stored.Schema == int(topology.LatestLevel) {
					required++
				}
				if stored.Level == topology.LatestLevel {
					active++
				}
			}
			return required, active
		}
		err := brokers[0].Upgrade(t.Context())
		if required, active := count(); !errors.Is(err, topology.ErrUnavailable) || active > 0 && required < 3 {
			t.Errorf("call %d fails: %v; %d brokers require the level, and %d use it", failing, err, required, active)
		}
		err = brokers[0].Upgrade(t.Context())
		if _, active := count(); err != nil || active != 3 {
			t.Errorf("after call %d failed: %v; %d brokers use the level", failing, err, active)
		}
	}
}

func TestAdmittingAnyPeerStoresTheBaseLevel(t *testing.T) {
	cluster := uuid.New()
	for _, c := range []struct {
		name string
		peer topology.BrokerInfo
		want topology.FeatureLevel
	}{
		{"member at a lower level", topology.BrokerInfo{Cluster: cluster, Levels: topology.FeatureLevels{Active: 1, Required: 1}}, topology.BaseLevel},
		{"empty broker at a higher level", topology.BrokerInfo{Levels: topology.FeatureLevels{Active: 99, Required: 99}}, topology.BaseLevel},
	} {
		db, err := localdb.Open(localdb.Config{Dir: t.TempDir()})
		if err != nil {
			t.Fatal(err)
		}
		levels := &Levels{DB: db, Live: func() []topology.Ordinal { return nil }}
		err = errors.Join(levels.Adopt(c.peer, cluster), db.Close())
		if id := db.Identity(); err != nil || id.Level != c.want || id.Schema != int(c.want) {
			t.Errorf("%s: stored %+v, %v; want level %d", c.name, id, err, c.want)
		}
	}
}
