package clusterretention

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

const (
	unset = ""
	day   = 24 * time.Hour
)

// world is a cluster of real Services. It must run in a synctest bubble.
type world struct {
	t   *testing.T
	dir string

	mu       sync.Mutex
	size     int
	replicas int
	running  map[topology.Ordinal]*process
	upgrades map[topology.Ordinal]uint64 // how often a release that stores no values has used the disk
}

type process struct {
	*Service
	settings conf.Settings
	calls    *call.Set
	stop     func()
}

// run starts a cluster with one broker for each value of retention-age.
func run(t *testing.T, ages []string, test func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, dir: t.TempDir(), size: len(ages), replicas: len(ages), running: map[topology.Ordinal]*process{}}
		w.upgrades = map[topology.Ordinal]uint64{}
		defer w.stopAll()
		for broker, age := range ages {
			w.start(topology.Ordinal(broker), age)
		}
		test(w)
	})
}

func (w *world) path(broker topology.Ordinal) string { return filepath.Join(w.dir, fmt.Sprint(broker)) }

func (w *world) settings(age string) conf.Settings {
	s, err := conf.Load(nil, func(name string) (string, bool) { return age, name == "SKEIN_RETENTION_AGE" })
	if err != nil {
		w.t.Fatal(err)
	}
	return s
}

// start restarts a broker, and waits until the rounds have ended.
func (w *world) start(broker topology.Ordinal, age string) {
	w.stop(broker)
	p := &process{settings: w.settings(age), calls: call.NewSet(broker, w)}
	var err error
	p.Service, err = New(Config{
		Self: broker, Settings: p.settings.Limits(), Explicit: p.settings.ExplicitRetention,
		Path: w.path(broker), Cluster: viewOf{w, broker}, Calls: p.calls, Logger: zerolog.Nop(),
		Since: 1 + w.upgrades[broker],
	})
	if err != nil {
		w.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(w.t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = p.Run(ctx) })
	p.stop = func() {
		cancel()
		running.Wait()
	}

	w.mu.Lock()
	w.running[broker] = p
	for _, peer := range w.running {
		peer.PeerUp()
	}
	w.mu.Unlock()
	time.Sleep(2 * roundInterval)
	synctest.Wait()
}

func (w *world) process(broker topology.Ordinal) *process {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.running[broker]
}

func (w *world) stop(broker topology.Ordinal) {
	if p := w.process(broker); p != nil {
		p.stop()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.running, broker)
}

func (w *world) stopAll() {
	for broker := range topology.Ordinal(w.Size()) {
		w.stop(broker)
	}
}

func (w *world) wipe(broker topology.Ordinal) {
	w.stop(broker)
	delete(w.upgrades, broker)
	if err := os.RemoveAll(w.path(broker)); err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) Size() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.size
}

func (w *world) Replicas() (list []topology.Ordinal) {
	for broker := range topology.Ordinal(w.replicas) {
		list = append(list, broker)
	}
	return list
}

func (w *world) Call(ctx context.Context, to topology.Ordinal, name string, body []byte) ([]byte, error) {
	p := w.process(to)
	if p == nil {
		return nil, topology.ErrUnavailable
	}
	return p.calls.Calls()[name](ctx, 0, body)
}

type viewOf struct {
	*world
	self topology.Ordinal
}

func (v viewOf) Live() (live []topology.Ordinal) {
	for broker := range topology.Ordinal(v.Size()) {
		if broker != v.self && v.process(broker) != nil {
			live = append(live, broker)
		}
	}
	return live
}

// want checks the confirmed retention-age of the running brokers, where "paused" means unconfirmed.
func (w *world) want(age string) {
	w.t.Helper()
	for broker := range topology.Ordinal(w.Size()) {
		p := w.process(broker)
		if p == nil {
			continue
		}
		got := "paused"
		if limits, confirmed := p.Limits(); confirmed {
			got = conf.RetentionAge.Format(limits[conf.RetentionAge])
		}
		if got != age {
			w.t.Fatalf("retention-age of broker %d is %s, want %s", broker, got, age)
		}
	}
}

// wantTrouble checks that a broker has one trouble with the text, or none if that is empty.
func (w *world) wantTrouble(broker topology.Ordinal, text string) {
	w.t.Helper()
	troubles := w.process(broker).Troubles()
	if text == "" && len(troubles) == 0 {
		return
	}
	if text == "" || len(troubles) != 1 || !strings.Contains(troubles[0].What, text) {
		w.t.Fatalf("broker %d has the troubles %+v, want %q", broker, troubles, text)
	}
}

func TestNewCluster(t *testing.T) {
	for want, ages := range map[string][]string{
		"1h":        {"1h", "1h", "1h"},
		"7d":        {"1h", "1h", unset},
		"365d":      {unset, "365d", unset},
		"unlimited": {"1h", "365d", "-1"},
	} {
		run(t, ages, func(w *world) { w.want(want) })
	}
}

func TestT11MissingSettingChangesNothing(t *testing.T) {
	for _, age := range []string{"1h", "365d"} {
		run(t, []string{age}, func(w *world) {
			w.start(0, unset)
			w.want(age)
		})
		run(t, []string{age, age, age}, func(w *world) {
			for broker := range topology.Ordinal(3) {
				w.wipe(broker)
				w.start(broker, unset)
				w.want(age)
			}

			// One new broker of three has started, and replicates nothing yet.
			w.mu.Lock()
			w.size = 6
			w.mu.Unlock()
			w.start(3, unset)
			w.want(age)
			w.wantTrouble(3, "")
		})
	}
}

func TestT11OnlyAllBrokersShorten(t *testing.T) {
	run(t, []string{"365d", "365d", "365d"}, func(w *world) {
		w.start(0, "1h")
		w.start(1, "1h")
		w.want("365d")
		w.wantTrouble(0, "its retention-age is 1h, but 365d stays in effect, because broker 2 sets 365d")
		w.wantTrouble(2, "")

		w.stop(2)
		w.start(0, "1h")
		w.want("365d")
		w.wantTrouble(0, "because broker 2 does not respond")

		w.wipe(2)
		w.start(2, unset)
		w.want("365d")
		w.wantTrouble(0, "because broker 2 does not set it")

		w.start(2, "1h")
		w.want("1h")
		w.wantTrouble(0, "")

		w.start(1, "30d")
		w.want("30d")
	})
}

func TestT11PartialViewConfirmsNothing(t *testing.T) {
	run(t, []string{"1h", "1h", "1h"}, func(w *world) {
		w.stop(0)
		w.start(2, "365d") // broker 1 stores it, and then loses it
		w.stop(2)
		w.wipe(1)
		w.start(0, "1h")
		w.start(1, "1h")
		w.want("paused")
		time.Sleep(reportPauseAfter)
		w.wantTrouble(0, "cannot confirm them without broker 2")

		w.start(2, unset)
		w.want("365d")

		w.stop(1)
		w.stop(2)
		time.Sleep(confirmationLifetime)
		w.want("paused")
	})
}

// An older release has stored no value, and may have applied a longer one than was stored before a rollback.
func TestT11UpgradeWithoutAValueKeepsEverything(t *testing.T) {
	for _, size := range []int{1, 3} {
		for _, isRollback := range []bool{false, true} {
			run(t, slices.Repeat([]string{"1h"}, size), func(w *world) {
				all := w.Replicas()
				for _, broker := range all {
					if !isRollback {
						w.wipe(broker)
					}
					w.stop(broker)
					w.upgrades[broker]++
				}
				for _, broker := range all {
					w.start(broker, unset)
				}
				w.want("unlimited")

				for _, broker := range all {
					if size > 1 {
						w.wipe(broker)
					}
					w.start(broker, unset)
					w.want("unlimited")
				}
				for _, broker := range all {
					w.want("unlimited")
					w.wantTrouble(0, "its retention-age is unlimited, because an older release")
					w.start(broker, "30d")
				}
				w.want("30d")
				w.start(0, unset)
				w.want("30d")
				w.wantTrouble(0, "")
			})
		}
	}
}

func TestUnknownBackupRetentionIsTheLongest(t *testing.T) {
	run(t, nil, func(w *world) {
		for name, cfg := range map[string]Config{"upgraded": {Since: 5}, "rebuilt": {Since: 1, Rebuilt: true}} {
			cfg.Settings, cfg.HasBackups = w.settings(unset).Limits(), true
			cfg.Path, cfg.Cluster, cfg.Calls = filepath.Join(w.dir, name), viewOf{w, 0}, call.NewSet(0, w)
			s, err := New(cfg)
			if err != nil {
				w.t.Fatal(err)
			}
			if period, _ := s.Period(conf.BackupRetention)(); period != 365*day || len(s.Troubles()) != 2 {
				w.t.Errorf("%s: backups are kept for %s, with the troubles %+v", name, period, s.Troubles())
			}
		}
	})
}

// A start without backups says nothing about older cuts.
func TestValuesStayUnknownUntilTheyAreSet(t *testing.T) {
	run(t, nil, func(w *world) {
		start := func(cfg Config) *Service {
			cfg.Settings = w.settings(unset).Limits()
			cfg.Path = filepath.Join(w.dir, "alone")
			cfg.Cluster = viewOf{w, 0}
			cfg.Calls = call.NewSet(0, w)
			s, err := New(cfg)
			if err != nil {
				w.t.Fatal(err)
			}
			return s
		}
		if troubles := start(Config{Since: 5}).Troubles(); len(troubles) != 1 {
			w.t.Errorf("without backups, the troubles are %+v", troubles)
		}
		limits, _ := start(Config{Since: 5, HasBackups: true}).Limits()
		for name, want := range longest {
			if limits[name] != want {
				w.t.Errorf("%s is %s", name, name.Format(limits[name]))
			}
		}
	})
}

func TestValueAppliesWhileItCannotBeStored(t *testing.T) {
	run(t, []string{"365d"}, func(w *world) {
		obstacle := w.path(0) + ".next"
		if err := os.Mkdir(obstacle, 0o700); err != nil {
			w.t.Fatal(err)
		}
		w.start(0, "1h")
		w.want("1h")

		if err := os.Remove(obstacle); err != nil {
			w.t.Fatal(err)
		}
		time.Sleep(2 * roundInterval)
		w.start(0, unset)
		w.want("1h")
	})
}

func TestFirstValuesAreLoggedOnce(t *testing.T) {
	var log strings.Builder
	s := &Service{cfg: Config{Path: filepath.Join(t.TempDir(), "retention.json"), Logger: zerolog.New(&log)}}
	s.cfg.Settings = conf.Limits{conf.RetentionAge: conf.NewLimit((30 * day).Milliseconds())}
	s.view.Store(&view{})
	for range 2 {
		s.finish(round{members: []topology.Ordinal{0}, reports: map[topology.Ordinal]report{0: s.report()}}, time.Now())
	}
	if strings.Count(log.String(), `"retention-age":"30d"`) != 1 {
		t.Errorf("the log has %q", log.String())
	}
}

func TestDamagedFileIsAnError(t *testing.T) {
	path := filepath.Join(t.TempDir(), "retention.json")
	for _, text := range []string{"", `{"limits":{"retention-age":`, `{"limits":{"retention-age":"1h"}}`} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := New(Config{Path: path}); err == nil || !strings.Contains(err.Error(), path) {
			t.Errorf("%q: %v", text, err)
		}
	}
}

// The model knows the true value. It rises to a broker's setting once a majority has stored that, and
// falls only when all brokers run with explicit settings.
func TestT11Model(t *testing.T) {
	ages := []string{unset, "1h", "1h", "1h", "30d", "365d"}
	for seed := range uint64(12) {
		r := rand.New(rand.NewPCG(seed, 0))
		size := 3 + 2*r.IntN(2)
		run(t, slices.Repeat([]string{"30d"}, size), func(w *world) {
			floor := conf.NewLimit((30 * day).Milliseconds())
			for step := range 25 {
				broker := topology.Ordinal(r.IntN(size))
				allRun := len(viewOf{w, -1}.Live()) == size
				switch action := r.IntN(5); {
				case action == 0:
					w.stop(broker)
				case action == 1 && allRun:
					w.wipe(broker)
				default:
					w.start(broker, ages[r.IntN(len(ages))])
				}
				time.Sleep(confirmationLifetime + roundInterval)
				synctest.Wait()

				var longest conf.Limit
				var explicit int
				var confirmed []conf.Limit
				for _, live := range (viewOf{w, -1}).Live() {
					p := w.process(live)
					if p.settings.ExplicitRetention != nil {
						explicit++
						longest = max(longest, p.settings.Limits()[conf.RetentionAge])
					}
					if limits, ok := p.Limits(); ok {
						confirmed = append(confirmed, limits[conf.RetentionAge])
					}
				}
				switch {
				case explicit == size:
					floor = longest
				case len(confirmed) > 0:
					floor = max(floor, longest)
				}
				if len(confirmed) > 0 && slices.Min(confirmed) < floor {
					w.t.Fatalf("seed %d, step %d: brokers delete by %v, want at least %d", seed, step, confirmed, floor)
				}
			}
		})
	}
}
