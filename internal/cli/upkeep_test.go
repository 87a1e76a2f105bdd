//go:build integration

package cli

import (
	"cmp"
	"encoding/json"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/upkeep"
	"github.com/skeinmq/skein/internal/metadata/upkeep/upkeeptest"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// served starts a broker whose cluster routes describe a model, which the test can damage.
func served(t *testing.T, size int) (*nodetest.Proxy, *upkeeptest.Cluster) {
	b, c := startBroker(t), upkeeptest.NewCluster(size)
	c.Groups = []topology.GroupDetail{{Name: "billing", Partitions: []topology.GroupPartition{
		{Topic: "orders", Partition: 2, Token: token.At(12, 2), Owner: "c1"}, {Topic: "orders", Partition: 9, Token: token.At(12, 9), Owner: "c1"},
	}}}
	b.Inject(func(w http.ResponseWriter, r *http.Request) bool {
		v, err := modelResponse(c, r)
		switch {
		case err != nil:
			nodetest.Reject(w, http.StatusServiceUnavailable, err.Error())
		case v != nil:
			httpd.WriteJSON(w, http.StatusOK, v)
		}
		return err != nil || v != nil
	})
	return b, c
}

// modelResponse returns the model's response to r, or nil if r is not about the cluster.
func modelResponse(c *upkeeptest.Cluster, r *http.Request) (any, error) {
	number := func(text string) int64 {
		n, _ := strconv.ParseInt(text, 10, 64)
		return n
	}
	q, parts := r.URL.Query(), strings.Split(strings.Trim(r.URL.Path, "/"), "/")
	switch path := strings.Join(parts[1:min(2, len(parts))], ""); {
	case path == "cluster" && len(parts) == 2:
		return c.Overview(r.Context())
	case path == "cluster" && parts[2] == "recover":
		var body struct{ Lost []topology.Replica }
		if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
			return nil, err
		}
		return c.Recover(body.Lost), nil
	case path == "generations":
		return c.History(r.Context(), token.Token(number(q.Get("token"))))
	case path == "groups" && len(parts) == 2:
		list := []topology.GroupSummary{}
		for _, g := range c.Groups {
			list = append(list, topology.GroupSummary{Name: g.Name, Members: 1})
		}
		return map[string]any{"groups": list}, c.GroupsErr
	case path == "groups":
		i := slices.IndexFunc(c.Groups, func(g topology.GroupDetail) bool { return g.Name == parts[2] })
		return c.Groups[i], nil
	case path != "brokers" || len(parts) < 3:
		return nil, nil
	}
	o := topology.Ordinal(number(parts[2]))
	switch len(parts) {
	case 3:
		return c.Survey(r.Context(), o)
	case 4:
		logs, err := c.Holdings(r.Context(), o)
		return topology.Holdings{Logs: logs}, err
	}
	topic, err := uuid.Parse(parts[4])
	if err != nil {
		return nil, err
	}
	log := topology.LogID{Topic: topic, Partition: topology.Partition(number(parts[5]))}
	return c.Sum(r.Context(), o, log, topology.Offset(number(q.Get("from"))), topology.Offset(number(q.Get("to"))), cmp.Or(number(q.Get("maxBytes")), 1<<20))
}

func TestClusterVerify(t *testing.T) {
	t.Parallel()
	b, c := served(t, 3)
	var out strings.Builder
	try := func(code int, args ...string) {
		t.Helper()
		r := run(t, b, "", append([]string{"cluster", "verify"}, args...)...)
		if r.code != code {
			t.Errorf("%v: exit code %d, %s", args, r.code, r.err)
		}
		out.WriteString("$ cluster verify " + strings.Join(args, " ") + "\n" + r.out + r.err)
	}
	try(0)
	try(0, "--quick")
	c.Members[1].Copies["orders/5"].Lacks[3] = true
	c.Members[2].Copies["orders/0"].Wrong[3] = true
	try(1, "--wait", "0")
	c.Lose(2)
	try(1, "--wait", "0", "--quick")
	try(2, "--rate", "1")
	golden(t, "cluster-verify", out.String())
	var report upkeep.Report
	r := run(t, b, "", "cluster", "verify", "--wait", "0", "--json")
	if err := json.Unmarshal([]byte(r.out), &report); err != nil || r.code != 1 || len(report.Findings) != 2 || report.Records != 1200 {
		t.Errorf("--json: exit code %d, %+v, %v", r.code, report, err)
	}
}

func TestClusterPlan(t *testing.T) {
	t.Parallel()
	b, c := served(t, 3)
	var out strings.Builder
	for _, args := range []string{"scale 4", "scale 3", "scale 2", "restart 1"} {
		out.WriteString("$ cluster plan " + args + "\n" + mustRun(t, b, "", append([]string{"cluster", "plan"}, strings.Fields(args)...)...))
	}
	c.Lose(0)
	out.WriteString("$ cluster plan restart 1, without 0\n" + run(t, b, "", "cluster", "plan", "restart", "1").out)
	wantRun(t, b, 1, "this change would stop writes", "cluster plan restart 1")
	wantRun(t, b, 1, `"stops": true`, "cluster plan restart 1 --json")
	golden(t, "cluster-plan", out.String())
	var plan upkeep.Plan
	if err := json.Unmarshal([]byte(mustRun(t, b, "", "cluster", "plan", "scale", "6", "--json")), &plan); err != nil || len(plan.Moves) != 6 {
		t.Errorf("--json: %+v %v", plan, err)
	}
	for text, args := range map[string][]string{
		"must be an integer":       {"scale", "x"},
		"greater than 0":           {"scale", "2", "--copy-rate", "0"},
		"must be from 1 to":        {"scale", "0"},
		"must be from 0 to 2":      {"restart", "3"},
		"missing argument ORDINAL": {"restart"},
		"unknown command \"g":      {"grow"},
	} {
		if r := run(t, b, "", append([]string{"cluster", "plan"}, args...)...); r.code == 0 || !strings.Contains(r.err, text) {
			t.Errorf("%v: exit code %d, %q, want %q", args, r.code, r.err, text)
		}
	}
}

// Without names it shows what would be lost and changes nothing; the command that it prints is the one that does it.
func TestClusterRecover(t *testing.T) {
	t.Parallel()
	b, c := served(t, 3)
	out := "$ cluster recover\n" + mustRun(t, b, "", "cluster", "recover")
	disks := map[topology.Ordinal]string{1: c.Members[1].Disk.String(), 2: c.Members[2].Disk.String()}
	c.Lose(1)
	out += "$ cluster recover, without 1\n" + mustRun(t, b, "", "cluster", "recover")
	c.Lose(2)
	shown := mustRun(t, b, "", "cluster", "recover")
	out += "$ cluster recover, without 1 and 2\n" + shown
	host := strings.TrimPrefix(b.URL, "http://")
	if named := mustRun(t, b, "", "cluster", "recover", "--broker", host); !strings.Contains(named, "broker cluster recover --broker "+host+" --lost 1=") {
		t.Errorf("asked with --broker it prints\n%s", named)
	}
	if c.Recovered != nil {
		t.Fatal("it was done before anybody confirmed it")
	}
	lines := strings.Split(strings.TrimSpace(shown), "\n")
	confirmed := append(strings.Fields(lines[len(lines)-1])[1:], "--yes")
	r := run(t, b, "", confirmed...)
	out += "$" + strings.TrimPrefix(lines[len(lines)-1], "  broker") + "\n" + r.err + r.out
	golden(t, "cluster-recover", out)
	if r.code != 0 || len(c.Recovered) != 2 || c.Recovered[1].Ordinal != 2 || c.Recovered[1].Disk.String() != disks[2] {
		t.Errorf("exit code %d, recovered %v", r.code, c.Recovered)
	}
	mustRun(t, b, "", confirmed...) // it can be repeated
	for text, args := range map[string][]string{
		"expected ORDINAL=DISK": {"--lost", "1"},
		"is running with disk":  {"--lost", "0=" + c.Members[0].Disk.String()},
		"no range uses disk":    {"--lost", "0=" + disks[2]},
		"--margin -1":           {"--margin", "-1"},
	} {
		if r := run(t, b, "", append([]string{"cluster", "recover"}, args...)...); r.code == 0 || !strings.Contains(r.err, text) {
			t.Errorf("%v: exit code %d, %q, want %q", args, r.code, r.err, text)
		}
	}
}

// A broker rejects requests about groups while the hosts of a majority do not respond.
func TestRecoverAndPlanNeedNoGroups(t *testing.T) {
	t.Parallel()
	b, c := served(t, 3)
	c.Lose(1, 2)
	c.GroupsErr = topology.ErrUnavailable
	shown := mustRun(t, b, "", "cluster", "recover")
	if strings.Count(shown, "--lost") != 2 {
		t.Errorf("recover printed\n%s", shown)
	}
	wantRun(t, b, 1, "The effect on consumer groups is unknown", "cluster plan restart 0")
}

func TestClusterRecoverFailsIfARangeStaysClosed(t *testing.T) {
	t.Parallel()
	for want, lost := range map[string][]topology.Ordinal{
		"still closed after 0s: range -9223372036854775808 (no leader);": {1, 3},
		"1 range with no surviving replica":                              {1, 2, 3},
	} {
		for _, format := range []string{"--json=false", "--json"} {
			b, c := served(t, 4)
			args := []string{"cluster", "recover", "--yes", "--wait", "0s", format}
			for _, o := range lost {
				args = append(args, "--lost", strconv.Itoa(int(o))+"="+c.Members[o].Disk.String())
			}
			c.Members[0].Unheard[c.Generations[0].ID()] = true
			c.Lose(lost...)
			if r := run(t, b, "", args...); r.code != 1 || !strings.Contains(r.err, want) {
				t.Errorf("%v: exit code %d, %q; want 1, %q", args, r.code, r.err, want)
			}
		}
	}
}
