package admin

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/discovery"
	"github.com/skeinmq/skein/internal/httpd"
	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
)

// maxGenerations bounds how much of the history is shown: each start of a broker adds to it.
const maxGenerations = 100

// clusterView is what this broker knows of the cluster.
type clusterView struct {
	FeatureLevels topology.FeatureLevels  `json:"featureLevels,omitzero"`
	ClusterID     uuid.UUID               `json:"clusterId"`
	Size          int                     `json:"size"`
	Epoch         int64                   `json:"epoch"`
	Brokers       []topology.BrokerStatus `json:"brokers"`         // by ordinal
	Waits         string                  `json:"waits,omitempty"` // for whom, until the cluster has begun (O11)
	Ranges        []topology.RangeStatus  `json:"ranges"`          // by start
	Generations   []topology.Generation   `json:"generations"`     // the latest ones, oldest first
	Storage       storageView             `json:"storage"`         // of the broker that answers
}

type storageView struct {
	Dir     string `json:"dir"`
	Bytes   int64  `json:"bytes"`   // of all segments
	Total   int64  `json:"total"`   // of the file system
	Free    int64  `json:"free"`    // of it
	Reserve int64  `json:"reserve"` // of what is free, kept back from produce
	Full    bool   `json:"full"`    // produce is refused
	Flush   string `json:"flush"`
}

// askTimeout bounds how long a look at the cluster waits for the other brokers.
const askTimeout = time.Second

func (a *Admin) cluster(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), askTimeout)
	defer cancel()
	members := a.cfg.Members.Cluster()
	brokers := a.brokers(ctx, members)
	waits := ""
	if a.cfg.Founding != nil {
		waits = a.cfg.Founding()
	}
	var levels topology.FeatureLevels
	if a.cfg.Levels != nil {
		levels = a.cfg.Levels()
	}
	httpd.WriteJSON(w, http.StatusOK, clusterView{
		FeatureLevels: levels,
		Waits:         waits, ClusterID: a.cfg.Ownership.ClusterID(), Size: members.Size(), Epoch: members.Epoch,
		Brokers: brokers, Ranges: a.ranges(brokers), Generations: latest(a.cfg.Ownership.Generations()), Storage: a.storage(),
	})
}

func (a *Admin) upgrade(w http.ResponseWriter, r *http.Request) error {
	if a.cfg.Upgrade == nil {
		return fmt.Errorf("%w: this broker has no feature level", topology.ErrConflict)
	}
	if err := a.cfg.Upgrade(r.Context()); err != nil {
		return err
	}
	httpd.WriteJSON(w, http.StatusOK, a.cfg.Levels())
	return nil
}

// latest is the end of a history, never nil.
func latest(generations []topology.Generation) []topology.Generation {
	return append([]topology.Generation{}, generations[max(0, len(generations)-maxGenerations):]...)
}

// brokers is all brokers by ordinal, as each tells of itself; of one that does not answer no more than its host. Those that are
// leaving the cluster follow.
func (a *Admin) brokers(ctx context.Context, members discovery.Cluster) []topology.BrokerStatus {
	list := make([]topology.BrokerStatus, members.Size())
	for i, host := range members.Hosts {
		list[i] = topology.BrokerStatus{Ordinal: topology.Ordinal(i), Host: host, Reasons: []string{"it does not answer this broker"}}
	}
	self := a.Status()
	for _, t := range self.Troubles {
		if t.Peer != nil && int(*t.Peer) < len(list) {
			list[*t.Peer].Reasons = []string{"it refuses this broker"}
		}
	}
	known := []topology.BrokerStatus{self}
	if a.cfg.Others != nil {
		known = append(known, a.cfg.Others(ctx)...)
	}
	for _, b := range known {
		host, ok := members.Host(b.Ordinal)
		b.Host, b.Leaving = host, int(b.Ordinal) >= members.Size()
		switch {
		case !ok:
		case b.Leaving:
			list = append(list, b)
		default:
			list[b.Ordinal] = b
		}
	}
	slices.SortFunc(list, func(a, b topology.BrokerStatus) int { return cmp.Compare(a.Ordinal, b.Ordinal) })
	return list
}

// Status is what this broker tells of itself.
func (a *Admin) Status() topology.BrokerStatus {
	b, reasons := &a.cfg.Broker, a.reasons()
	s := topology.BrokerStatus{
		Ordinal: a.cfg.Members.Self(), Ready: len(reasons) == 0, Reasons: reasons,
		Version: b.Version, Disk: &b.Disk, Run: &b.Run, Started: utc(b.Started), Ports: b.Ports.named(),
	}
	s.StopRequested = a.cfg.StopRequested != nil && a.cfg.StopRequested()
	if a.cfg.Ranges != nil {
		s.Ranges = a.cfg.Ranges()
	}
	if a.cfg.Logs.Room().Full {
		s.Troubles = append(s.Troubles, topology.Trouble{
			What: "its disk is full: produce to the ranges that it leads is answered 507, and it copies nothing of others",
			Do:   "Make room: enlarge the disk, keep topics for less time, delete one, or remove what else lies there. It goes on by itself.",
		})
	}
	if a.cfg.Troubles != nil {
		s.Troubles = append(s.Troubles, a.cfg.Troubles()...)
	}
	return s
}

// ranges takes each range as the broker tells it that knows its latest generation, its leader first, with what each
// replica says itself that it lacks, and leaves them out of brokers.
func (a *Admin) ranges(brokers []topology.BrokerStatus) []topology.RangeStatus {
	best := map[token.Token]topology.RangeStatus{}
	type replica struct {
		of topology.GenerationID
		at topology.Ordinal
	}
	missing := map[replica]int64{}
	self := a.cfg.Members.Self()
	for i := range brokers {
		b := &brokers[i]
		for _, r := range b.Ranges {
			g := r.Generation
			for _, own := range r.Replicas {
				if own.Ordinal == b.Ordinal {
					missing[replica{g.ID(), b.Ordinal}] = own.Missing
				}
			}
			old, ok := best[g.Start]
			switch {
			case !ok, g.Version > old.Generation.Version:
			case g.Version < old.Generation.Version:
				continue
			case g.Leader != b.Ordinal && (b.Ordinal != self || len(old.Replicas) > 0):
				continue
			}
			best[g.Start] = r
		}
		b.Ranges = nil
	}
	list := make([]topology.RangeStatus, 0, len(best))
	for _, r := range best {
		// A follower knows of itself only, and not how it stands with a leader that does not answer.
		if len(r.Replicas) == 0 || r.Replicas[0].Role != "leader" {
			r.Replicas = []topology.ReplicaStatus{}
		}
		for i := range r.Replicas {
			if n, ok := missing[replica{r.Generation.ID(), r.Replicas[i].Ordinal}]; ok {
				r.Replicas[i].Missing = n
			}
		}
		list = append(list, r)
	}
	slices.SortFunc(list, func(a, b topology.RangeStatus) int { return cmp.Compare(a.Generation.Start, b.Generation.Start) })
	return list
}

// generations answers which generations covered a token, oldest first.
func (a *Admin) generations(w http.ResponseWriter, r *http.Request) error {
	at, any, err := tokenOf(r.URL.Query())
	if err != nil {
		return err
	}
	list := []topology.Generation{}
	for _, g := range a.cfg.Ownership.Generations() {
		if any || g.Contains(at) {
			list = append(list, g)
		}
	}
	httpd.WriteJSON(w, http.StatusOK, latest(list))
	return nil
}

// tokenOf reads ?token= or ?key=; neither means the whole ring.
func tokenOf(q url.Values) (_ token.Token, any bool, _ error) {
	text, key := q.Get("token"), q.Get("key")
	switch {
	case text != "" && key != "":
		return 0, false, fmt.Errorf("%w query: token and key are both given; allowed is one of them", topology.ErrInvalid)
	case key != "":
		if err := topology.CheckName("key", key); err != nil {
			return 0, false, err
		}
		return token.OfString(key), false, nil
	case text != "":
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil {
			return 0, false, fmt.Errorf("%w token: %q; allowed is a whole number of 64 bits", topology.ErrInvalid, text)
		}
		return token.Token(n), false, nil
	}
	return 0, true, nil
}

func (a *Admin) storage() storageView {
	room := a.cfg.Logs.Room()
	v := storageView{
		Dir: a.cfg.Broker.Dir, Total: room.Total, Free: room.Free, Reserve: room.Kept, Full: room.Full, Flush: a.cfg.Broker.Flush,
	}
	if a.cfg.StoredBytes != nil {
		v.Bytes = a.cfg.StoredBytes()
	}
	return v
}

func (a *Admin) openAPI(w http.ResponseWriter, _ *http.Request) {
	httpd.WriteText(w, http.StatusOK, "application/yaml", string(a.cfg.OpenAPI))
}
