package ageclock

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/wait"
)

const (
	readInterval = time.Second
	saveInterval = time.Minute
	askTimeout   = 2 * time.Second
	// askSpacing is the average time between two requests to peers, however many there are.
	askSpacing = 5 * time.Second
)

// Config holds the dependencies of a Clock. Only Logger is optional.
type Config struct {
	Wall   func() time.Time
	Uptime func() time.Time // a clock that never steps

	Saved []byte             // what Save last stored, or nil
	Save  func([]byte) error // durably

	Peers func() []int // that can be asked now
	Ask   func(ctx context.Context, peer int) (Reading, error)

	Logger zerolog.Logger
}

// savedState is the stored form of a Clock. Times are in Unix ms.
type savedState struct {
	At        int64           `json:"at"`
	Timelines []savedTimeline `json:"timelines"`
}

type savedTimeline struct {
	First    int64 `json:"first"`
	Last     int64 `json:"last"`
	UnseenMS int64 `json:"unseenMs"` // the uptime between Last and the save
}

// New returns a Clock that continues the saved timelines.
func New(cfg Config) (*Clock, error) {
	c := &Clock{cfg: cfg}
	if cfg.Saved == nil {
		return c, nil
	}
	var saved savedState
	if err := json.Unmarshal(cfg.Saved, &saved); err != nil {
		return nil, fmt.Errorf("decode the saved clock readings: %w", err)
	}
	wall, uptime := c.read()
	for _, l := range saved.Timelines {
		unseen := time.Duration(l.UnseenMS)*time.Millisecond + time.Nanosecond // strictly before this start
		c.timelines = append(c.timelines, timeline{time.UnixMilli(l.First), time.UnixMilli(l.Last), uptime.Add(-unseen)})
	}
	stopped := time.UnixMilli(saved.At)
	if wall.After(stopped) {
		c.stop = &stop{from: stopped, to: wall, uptime: uptime}
		if wall.Sub(stopped) <= maxUnseen {
			c.confirmStop()
		}
	}
	return c, nil
}

// Run reads the clocks and saves their timelines until ctx ends.
func (c *Clock) Run(ctx context.Context) error {
	var asking sync.WaitGroup
	defer asking.Wait()
	asking.Go(func() { c.askPeers(ctx) })

	var savedAt time.Time
	for running := true; running; running = wait.Sleep(ctx, readInterval) {
		c.Read()
		if c.isUnsaved() || time.Since(savedAt) >= saveInterval {
			savedAt = time.Now()
			c.save()
		}
	}
	c.save()
	return nil
}

func (c *Clock) isUnsaved() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.unsaved
}

func (c *Clock) save() {
	wall, uptime := c.read()
	saved := savedState{At: wall.UnixMilli()}
	c.mu.Lock()
	for _, l := range c.timelines {
		saved.Timelines = append(saved.Timelines, savedTimeline{l.first.UnixMilli(), l.last.UnixMilli(), uptime.Sub(l.seen).Milliseconds()})
	}
	c.unsaved = false
	c.mu.Unlock()

	encoded, _ := json.Marshal(saved) // it has only numbers
	if err := c.cfg.Save(encoded); err != nil {
		c.cfg.Logger.Warn().Err(err).Msg("cannot save clock readings; will retry")
	}
}

// askPeers reads each peer's clock when it appears, and regularly from then on.
func (c *Clock) askPeers(ctx context.Context) {
	readAt := map[int]time.Time{}
	for wait.Sleep(ctx, readInterval) {
		peers := c.cfg.Peers()
		maps.DeleteFunc(readAt, func(peer int, _ time.Time) bool { return !slices.Contains(peers, peer) })
		interval := min(time.Duration(len(peers))*askSpacing, maxUnseen/2)
		for _, peer := range peers {
			if time.Since(readAt[peer]) < interval {
				continue
			}
			if err := c.ask(ctx, peer); err == nil {
				readAt[peer] = time.Now()
			}
		}
	}
}

func (c *Clock) ask(ctx context.Context, peer int) error {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	began := c.cfg.Uptime()
	reading, err := c.cfg.Ask(ctx, peer)
	if err != nil {
		return err
	}
	if c.cfg.Uptime().Sub(began) > askTimeout { // after a pause, the reading would look like a slow clock
		return context.DeadlineExceeded
	}
	c.observe(reading)
	return nil
}
