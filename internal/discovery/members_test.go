package discovery_test

import (
	"bytes"
	"context"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/discovery"
)

// lists is a Source of what a test sends it.
type lists chan discovery.Cluster

func (l lists) Run(ctx context.Context, set func(discovery.Cluster)) {
	for {
		select {
		case c := <-l:
			set(c)
		case <-ctx.Done():
			return
		}
	}
}

// Ask waits for a list like Run.
func (l lists) Ask(ctx context.Context) (discovery.Cluster, error) {
	select {
	case c := <-l:
		return c, nil
	case <-ctx.Done():
		return discovery.Cluster{}, ctx.Err()
	}
}

// follow runs Members of a source. The function that it returns hands them a list, and tells whether it was taken over.
func follow(t *testing.T, self topology.Ordinal, path string, log *bytes.Buffer) (*discovery.Members, func(epoch int64, hosts ...string) bool) {
	source := make(lists)
	m, err := discovery.NewMembers(discovery.MembersConfig{Self: self, Source: source, Path: path, Logger: zerolog.New(zerolog.SyncWriter(log))})
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	ctx, stop := context.WithCancel(t.Context())
	go func() { done <- m.Run(ctx) }()
	t.Cleanup(func() {
		stop()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return m, func(epoch int64, hosts ...string) bool {
		changed := m.Changed()
		source <- discovery.Cluster{Epoch: epoch, Hosts: hosts}
		synctest.Wait()
		select {
		case <-changed:
			return true
		default:
			return false
		}
	}
}

// R4: only a list with a higher epoch changes N; what is refused is logged once.
func TestMembersKeepTheLastListThatPassesTheCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source := make(lists)
		m, err := discovery.NewMembers(discovery.MembersConfig{Source: source, CheckHosts: func(hosts []string) error {
			if slices.Contains(hosts, "remote") {
				return topology.ErrInvalid
			}
			return nil
		}})
		if err != nil {
			t.Fatal(err)
		}
		go m.Run(t.Context())
		source <- discovery.Cluster{Epoch: 1, Hosts: []string{"a"}}
		source <- discovery.Cluster{Epoch: 2, Hosts: []string{"a", "remote"}}
		synctest.Wait()
		if hosts := m.Cluster().Hosts; !slices.Equal(hosts, []string{"a"}) {
			t.Errorf("hosts are %v", hosts)
		}
	})
}

func TestMembersFollowTheEpoch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		m, set := follow(t, 2, "", &log)
		for _, step := range []struct {
			epoch   int64
			hosts   []string
			taken   bool
			brokers int
			beyond  bool
		}{
			{5, []string{"a"}, true, 1, true},
			{5, []string{"a"}, false, 1, true},
			{5, []string{"a", "b", "c"}, false, 1, true},
			{6, []string{"a", "b", "c"}, true, 3, false},
			{4, []string{"a"}, false, 3, false},
			{4, []string{"a"}, false, 3, false},
			{7, nil, false, 3, false},
			{7, []string{"a", "a"}, false, 3, false},
			{7, []string{"a", "b"}, true, 2, true},
		} {
			if taken := set(step.epoch, step.hosts...); taken != step.taken || m.Cluster().Size() != step.brokers || m.Beyond() != step.beyond {
				t.Errorf("after %v of epoch %d: taken %v, %d brokers, beyond %v", step.hosts, step.epoch, taken, m.Cluster().Size(), m.Beyond())
			}
		}
		if refused := strings.Count(log.String(), "list rejected"); refused != 4 {
			t.Errorf("%d refusals are logged, want one for each reason:\n%s", refused, log.String())
		}
	})
}

// O10: who has left the list is still reached where it was, until the list names another there.
func TestHostsOfThoseThatLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, set := follow(t, 0, "", &bytes.Buffer{})
		hosts := func() []string {
			var list []string
			for o := topology.Ordinal(0); ; o++ {
				h, ok := m.Cluster().Host(o)
				if !ok {
					return list
				}
				list = append(list, h)
			}
		}
		set(1, "a", "b", "c", "d")
		set(2, "a", "b")
		set(3, "a")
		if got := hosts(); !slices.Equal(got, []string{"a", "b", "c", "d"}) {
			t.Errorf("hosts are %v", got)
		}
		set(4, "a", "x")
		if got := hosts(); !slices.Equal(got, []string{"a", "x", "c", "d"}) {
			t.Errorf("hosts are %v", got)
		}
		if _, ok := m.Cluster().Host(-1); ok {
			t.Error("there is a broker -1")
		}
	})
}

// A broker waits until a list names it. One that was in a list goes on after a restart, to leave, until it has left; and one whose
// source is silent goes by the last list.
func TestWaitForTheTurn(t *testing.T) {
	path := filepath.Join(t.TempDir(), "brokers.json")
	for _, run := range []struct {
		name  string
		epoch int64 // of the list that comes a minute after the start; 0: none comes
		hosts string
		waits time.Duration
		left  bool // it leaves at the end
	}{
		{"new", 5, "abc", time.Minute, false},
		{"source is silent", 0, "abc", 2 * time.Second, false},
		{"is to leave", 6, "a", 2 * time.Second, true},
		{"has left, is wanted again", 7, "abc", time.Minute, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			m, set := follow(t, 2, path, &bytes.Buffer{})
			began, done := time.Now(), make(chan time.Duration, 1)
			go func() {
				if err := m.Await(t.Context()); err != nil {
					t.Error(err)
				}
				done <- time.Since(began)
			}()
			time.Sleep(time.Minute)
			if run.epoch > 0 {
				set(run.epoch, strings.Split(run.hosts, "")...)
			}
			if took := <-done; took != run.waits {
				t.Errorf("%s: it waited %v, want %v", run.name, took, run.waits)
			}
			if len(run.hosts) != m.Cluster().Size() {
				t.Errorf("%s: %d brokers", run.name, m.Cluster().Size())
			}
			if run.left {
				if err := m.Left(); err != nil {
					t.Error(err)
				}
			}
		})
	}
}

// A broker that is told to stop learns at once that it is to leave, whatever Run has heard.
func TestRefresh(t *testing.T) {
	source := make(lists, 1)
	m, err := discovery.NewMembers(discovery.MembersConfig{Self: 2, Source: source})
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		epoch  int64
		hosts  []string
		beyond bool
	}{{1, []string{"a", "b", "c"}, false}, {2, []string{"a", "b"}, true}, {1, []string{"a", "b", "c"}, true}} {
		source <- discovery.Cluster{Epoch: step.epoch, Hosts: step.hosts}
		if err := m.Refresh(t.Context()); err != nil || m.Beyond() != step.beyond {
			t.Errorf("%v of epoch %d: beyond %v, %v", step.hosts, step.epoch, m.Beyond(), err)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := m.Refresh(ctx); err == nil || m.Cluster().Size() != 2 {
		t.Errorf("a source that does not answer: %v, %d brokers", err, m.Cluster().Size())
	}
}

// Every step restarts the broker, so the declared epoch must be persisted too.
func TestEpochLineAfterFileWithoutOne(t *testing.T) {
	const start = 1_800_000_000_000
	path, source := filepath.Join(t.TempDir(), "brokers.json"), make(lists, 1)
	for i, step := range []struct {
		text  string
		size  int
		epoch int64
	}{
		{"a\n", 1, start},
		{"# epoch 7\na\nb\nc\n", 3, start + 1},
		{"# epoch 7\na\nb\nc\n", 3, start + 1},
		{"# epoch 7\na\n", 3, start + 1},
		{"# epoch 6\na\n", 3, start + 1},
		{"# epoch 8\na\nb\n", 2, start + 5},
	} {
		m, err := discovery.NewMembers(discovery.MembersConfig{Source: source, Path: path})
		if err != nil {
			t.Fatal(err)
		}
		c, err := discovery.ParseFile([]byte(step.text), time.UnixMilli(start+int64(i)))
		if err != nil {
			t.Fatal(err)
		}
		source <- c
		if err := m.Refresh(t.Context()); err != nil || m.Cluster().Size() != step.size || m.Cluster().Epoch != step.epoch {
			t.Errorf("step %d: got %+v, %v; want %d brokers at epoch %d", i, m.Cluster(), err, step.size, step.epoch)
		}
	}
}

func TestLearnAddsOnlyUnknownHosts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, set := follow(t, 0, "", &bytes.Buffer{})
		check := func(c discovery.Cluster, size int, want ...string) {
			t.Helper()
			if c.Size() != size || c.Known() != len(want) {
				t.Errorf("size %d with %d known, want %d with %d", c.Size(), c.Known(), size, len(want))
			}
			for o, host := range want {
				if got, ok := c.Host(topology.Ordinal(o)); got != host || ok != (host != "") {
					t.Errorf("Host(%d) = %q, %v; want %q", o, got, ok, host)
				}
			}
		}
		set(1, "a", "b")
		set(2, "a")
		m.Learn(0, "listed")
		m.Learn(1, "removed")
		m.Learn(3, "d")
		m.Learn(4, "invalid:80")
		earlier := m.Cluster()
		m.Learn(2, "c")
		check(earlier, 1, "a", "b", "", "d")
		check(m.Cluster(), 1, "a", "b", "c", "d")
		set(3, "a", "b", "moved")
		check(m.Cluster(), 3, "a", "b", "moved", "d")
	})
}
