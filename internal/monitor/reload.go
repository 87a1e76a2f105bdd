package monitor

import (
	"context"
	"os"
)

// Serve runs m until ctx ends. Whenever something comes from again, load reads the settings anew: the monitor that it makes takes the place of the one before,
// and goes on with its windows and incidents. Where it cannot, the settings stay what they were, and the log says why.
func Serve(ctx context.Context, m *Monitor, again <-chan os.Signal, load func() (*Monitor, error)) error {
	for {
		running, stop := context.WithCancel(ctx)
		ended := make(chan error, 1)
		go func() { ended <- m.Run(running) }()
		next, err := m.successor(again, load, ended)
		stop()
		if next == nil {
			return err
		}
		if err := <-ended; err != nil {
			m.log.Warn().Err(err).Msg("error stopping the monitor for reload")
		}
		next.takeOver(ctx, m)
		m = next
		m.log.Info().Msg("configuration reloaded")
	}
}

// successor waits for new settings that can be had, or for the end of m, with its error.
func (m *Monitor) successor(again <-chan os.Signal, load func() (*Monitor, error), ended <-chan error) (*Monitor, error) {
	for {
		select {
		case err := <-ended:
			return nil, err
		case <-again:
		}
		next, err := load()
		if err == nil && next.settings.Listen != m.settings.Listen {
			_, err = next.Listen()
		}
		if err == nil {
			return next, nil
		}
		m.log.Error().Err(err).Msg("reload failed; keeping the previous configuration")
	}
}

// takeOver goes on with the windows of the clusters that both know, and with what notifiers have told. Both are at rest.
func (m *Monitor) takeOver(ctx context.Context, from *Monitor) {
	for name, c := range m.clusters {
		before := from.clusters[name]
		if before == nil {
			continue
		}
		b, err := before.state.Snapshot()
		if err == nil {
			err = c.state.Restore(b)
		}
		if err != nil {
			m.log.Warn().Err(err).Str("cluster", name).Msg("cannot keep lag windows across reload; starting with empty windows")
		}
		if m.settings.Clusters[name].Skein != nil { // no other source has rounds, so none would end a partial one
			c.state.ContinueRounds(before.state)
		}
	}
	if m.alone == nil || from.alone == nil {
		return
	}
	told, err := from.alone.Read(ctx)
	if err == nil {
		err = m.alone.Write(ctx, told)
	}
	if err != nil {
		m.log.Warn().Err(err).Msg("cannot keep incident state across reload; open alerts will be resent")
	}
}
