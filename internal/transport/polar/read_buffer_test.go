package polar

import (
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/producing"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

func TestReadBuffersAreBounded(t *testing.T) {
	integration.Test(t)
	pool := fair.NewPool("buffers", 11*bufferCharge(maxReadBuffer)) // large frames may fill three quarters
	d := startServer(t, producing.CoalescerConfig{}, func(cfg *Config) { cfg.Buffers, cfg.BusyTimeout = pool, time.Millisecond })
	frame := produceFrame(1, "k", "a", strings.Repeat("x", maxReadBuffer-100))
	last := len(frame) - 1
	var stalled []*client
	for i := range int64(8) {
		c := d.started(t)
		c.send(frame[:last])
		stalled = append(stalled, c)
		fixture.Until(t, "the buffer is charged", func() bool { return pool.Used() >= (i+1)*bufferCharge(len(frame)) })
	}

	c := d.started(t)
	c.send(frame)
	if got := c.response(); got.op != opError || !strings.Contains(got.text, "buffers") {
		t.Errorf("a large frame with a full pool: %+v", got)
	}
	c.send(produceFrame(2, "k", "a", "small"))
	if got := c.response(); got.op != opProduceResponse {
		t.Errorf("a small frame with a full pool: %+v", got)
	}
	c.send(produceFrame(3, "k", "a", strings.Repeat("x", 30_000)))
	if got := c.response(); got.op != opProduceResponse {
		t.Errorf("a frame above the smallest buffer with a full pool: %+v", got)
	}

	for _, c := range stalled {
		c.send(frame[last:])
		if got := c.response(); got.op != opProduceResponse {
			t.Errorf("a completed frame: %+v", got)
		}
	}
	fixture.Until(t, "idle buffers shrink", func() bool { return pool.Used() <= pool.Limit()/2 })
	d.stop()
	if used := pool.Used(); used != 0 {
		t.Errorf("%d bytes are held at rest", used)
	}
}
