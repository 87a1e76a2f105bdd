package ingest

import (
	"errors"
	"net"
	"sync"
	"time"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/wait"
)

// Accept passes connections to handle until ln or stop is closed. It retries other errors, which
// usually mean that the process is out of file descriptors.
func Accept(ln net.Listener, stop <-chan struct{}, log zerolog.Logger, handle func(net.Conn)) {
	var delay time.Duration
	for {
		nc, err := ln.Accept()
		switch {
		case err == nil:
			delay = 0
			handle(nc)
		case errors.Is(err, net.ErrClosed):
			return
		default:
			log.Warn().Err(err).Msg("failed to accept a connection")
			if delay = min(max(5*time.Millisecond, 2*delay), time.Second); wait.For(stop, delay) {
				return
			}
		}
	}
}

// Drain waits for the goroutines of all connections. After timeout it calls closeAll to end them.
func Drain(conns *sync.WaitGroup, timeout time.Duration, log zerolog.Logger, closeAll func()) {
	ended := make(chan struct{})
	go func() {
		conns.Wait()
		close(ended)
	}()
	if !wait.For(ended, timeout) {
		log.Warn().Dur("after", timeout).Msg("drain timeout expired; closing connections")
		closeAll()
		<-ended
	}
}
