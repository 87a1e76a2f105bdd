package ageclock

import (
	"math/rand/v2"
	"testing"
	"time"
)

const day = 24 * time.Hour

// machine is a broker whose wall clock is off by skew.
type machine struct {
	*Clock
	t     *testing.T
	now   time.Time
	skew  time.Duration
	saved []byte
}

func newMachine(t *testing.T) *machine {
	m := &machine{t: t, now: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)}
	m.start()
	return m
}

func (m *machine) wall() time.Time { return m.now.Add(m.skew) }

func (m *machine) start() {
	var err error
	m.Clock, err = New(Config{
		Wall:   m.wall,
		Uptime: func() time.Time { return m.now },
		Saved:  m.saved,
		Save: func(b []byte) error {
			m.saved = b
			return nil
		},
	})
	if err != nil {
		m.t.Fatal(err)
	}
	m.Read()
}

func (m *machine) run(d time.Duration) {
	m.Read()
	m.now = m.now.Add(d)
	m.Read()
}

func (m *machine) restartAfter(d time.Duration) {
	m.save()
	m.now = m.now.Add(d)
	m.start()
}

func (m *machine) wantAge(stamp time.Time, want time.Duration) {
	m.t.Helper()
	if got := m.Age(stamp).Round(time.Second); got != want {
		m.t.Errorf("age %v, want %v", got, want)
	}
}

func TestAgesIgnoreSteps(t *testing.T) {
	for _, step := range []time.Duration{365 * day, -365 * day} {
		m := newMachine(t)
		before := m.wall()
		m.skew = step
		m.wantAge(before, 0)
		m.run(time.Hour)
		during := m.wall()
		m.run(time.Hour)
		m.wantAge(before, 2*time.Hour)
		m.wantAge(during, time.Hour)
		m.skew = 0
		m.restartAfter(time.Minute)
		m.wantAge(before, 2*time.Hour+time.Minute)
		m.wantAge(during, time.Hour+time.Minute)
	}
}

func TestLongStopCountsOnceAPeerSpansIt(t *testing.T) {
	m := newMachine(t)
	stamp := m.wall()
	m.run(time.Hour)
	m.restartAfter(30 * day)
	m.wantAge(stamp, time.Hour)

	now := m.wall().UnixMilli()
	m.observe(Reading{Now: now, Since: now - 1000}) // it has stepped or stopped too
	m.wantAge(stamp, time.Hour)
	m.observe(Reading{Now: now, Since: stamp.UnixMilli()})
	m.wantAge(stamp, 30*day+time.Hour)
}

func TestEarliestForgetsAClockAfterThePeriod(t *testing.T) {
	m := newMachine(t)
	m.skew = 365 * day
	m.run(day)
	if got := m.Earliest(day); !got.Equal(m.now) {
		t.Errorf("within the period: %v, want %v", got, m.now)
	}
	m.run(time.Hour)
	if got := m.Earliest(day); !got.Equal(m.wall()) {
		t.Errorf("after the period: %v, want %v", got, m.wall())
	}
}

// Whatever the clocks do, no timestamp is older than it really is, and each one expires in the end.
func TestAgeIsNeverOverstated(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		skew := func() time.Duration { return time.Duration(random.IntN(200)-100) * time.Hour }
		m := newMachine(t)
		writtenAt := map[time.Time]time.Time{}
		for range 40 {
			stamp := m.wall()
			switch random.IntN(4) {
			case 0:
				m.skew = skew()
			case 1:
				m.save()
				m.skew = skew()
				m.start()
			case 2:
				stamp = m.now.Add(skew())
				m.observe(Reading{Now: stamp.UnixMilli(), Since: stamp.UnixMilli()})
			}
			writtenAt[stamp] = m.now
			m.run(time.Duration(random.IntN(600)) * time.Minute)
			for stamp, at := range writtenAt {
				if got, real := m.Age(stamp), m.now.Sub(at); got > real+tolerance {
					t.Fatalf("seed %d: age %v, but it was written %v ago", seed, got, real)
				}
			}
		}
		m.run(30 * day)
		for stamp := range writtenAt {
			if got := m.Age(stamp); got < 20*day {
				t.Fatalf("seed %d: age %v after 30 days", seed, got)
			}
		}
	}
}
