package ownership

import (
	"encoding/json"
	"reflect"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
)

// requests are what other brokers may ask.
var requests = []any{
	topology.Propose{}, topology.Accept{}, topology.Copy{}, topology.Commit{}, topology.FetchDecisions{}, topology.StepDown{},
	topology.Digest{}, topology.AskUp{},
}

// FuzzAsked gives a replica any request that its types can carry: it must not panic, and what it persists must load again.
func FuzzAsked(f *testing.F) {
	r := member(&testing.T{}, 1, 3)
	g := r.gen(0)
	d := after(g, ballot(2, 0), 0, topology.LogEnd{Log: logAt(0), Layout: 12, End: 10})
	first := genesisOf(3)
	for i, req := range []any{
		topology.Propose{Closing: []topology.Generation{g}, Ballot: ballot(2, 2), Size: 3, Epoch: 1},
		topology.Accept{Closing: []topology.Generation{g}, Decision: d},
		topology.Copy{Closing: g.ID(), Ballot: ballot(2, 2)},
		topology.Commit{Decision: d},
		topology.FetchDecisions{Above: []topology.GenerationID{g.ID()}},
		topology.StepDown{Generation: g.ID()},
		topology.Digest{Broker: infoOf(0, 3), Open: []topology.GenerationID{d.Next[0].ID()}},
		topology.AskUp{About: 2},
	} {
		f.Add(uint8(i), encode(req), false)
		f.Add(uint8(i), encode(req), true)
	}
	f.Add(uint8(3), encode(topology.Commit{Decision: first}), true)
	f.Fuzz(func(t *testing.T, kind uint8, b []byte, fresh bool) {
		p := reflect.New(reflect.TypeOf(requests[int(kind)%len(requests)]))
		if json.Unmarshal(b, p.Interface()) != nil {
			return
		}
		r := newRig(t, 1, 3)
		if !fresh {
			r.ask(0, topology.Commit{Decision: genesisOf(3)})
		}
		r.see(0, 2)
		r.ask(0, p.Elem().Interface())
		r.pass(4e9)
		if _, err := Load(r); err != nil {
			t.Fatal(err)
		}
	})
}
