package kube

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/discovery"
)

// Config says which StatefulSet a Source follows, and how. StatefulSet is required; the rest is found in a pod by itself.
type Config struct {
	StatefulSet string         // its name, in the namespace of the pod
	Server      string         // of the API, "https://10.96.0.1:443"; default: as the environment of each pod tells
	Account     string         // folder with the token, ca.crt and namespace of the service account; default: where pods have it
	Logger      zerolog.Logger // the zero Logger discards
}

// account is where pods find their service account.
const account = "/var/run/secrets/kubernetes.io/serviceaccount"

// Source follows one StatefulSet. It implements discovery.Source.
type Source struct {
	api api
	log zerolog.Logger

	last   discovery.Cluster // that set was called with; no hosts before
	logged map[string]bool   // what keeps it from asking, by reason, since it last worked
	warned string            // why the StatefulSet makes no list now
}

// New makes a Source. Errors wrap topology.ErrInvalid: this is no pod, or it has no service account.
func New(cfg Config) (*Source, error) {
	if cfg.Server == "" {
		host, port := os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT")
		if host == "" || port == "" {
			return nil, fmt.Errorf("%w stateful-set: not running in a Kubernetes pod (KUBERNETES_SERVICE_HOST or "+
				"KUBERNETES_SERVICE_PORT is unset); use brokers or brokers-file instead", topology.ErrInvalid)
		}
		cfg.Server = "https://" + net.JoinHostPort(host, port)
	}
	cfg.Account = cmp.Or(cfg.Account, account)
	namespace, err := os.ReadFile(filepath.Join(cfg.Account, "namespace"))
	if err != nil {
		return nil, fmt.Errorf("%w stateful-set: no service account is mounted (check automountServiceAccountToken): %w", topology.ErrInvalid, err)
	}
	return &Source{
		api:    api{server: cfg.Server, account: cfg.Account, namespace: strings.TrimSpace(string(namespace)), name: cfg.StatefulSet},
		log:    cfg.Logger.With().Str("component", "kubernetes").Str("statefulSet", cfg.StatefulSet).Logger(),
		logged: map[string]bool{},
	}, nil
}

// Run calls set with each broker list until ctx ends. Whenever a watch ends, it reads the
// StatefulSet again and starts a new one. Only a watch that lasted resets the backoff, because the
// API server reports some failures after responding 200.
func (s *Source) Run(ctx context.Context, set func(discovery.Cluster)) {
	defer s.api.close()
	backoff := wait.Backoff{Min: backoffMin, Max: backoffMax}
	for ctx.Err() == nil {
		err := s.follow(ctx, set, &backoff)
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			s.trouble(err)
		}
		wait.Sleep(ctx, backoff.NextWithin())
	}
}

// Ask implements discovery.Source: it reads the StatefulSet once, over a connection of its own.
func (s *Source) Ask(ctx context.Context) (discovery.Cluster, error) {
	once := api{server: s.api.server, account: s.api.account, namespace: s.api.namespace, name: s.api.name}
	defer once.close()
	state, err := once.get(ctx)
	if err != nil {
		return discovery.Cluster{}, err
	}
	return state.cluster(once.namespace)
}

// follow reads the StatefulSet and watches it until the watch ends. A normal end returns nil.
func (s *Source) follow(ctx context.Context, set func(discovery.Cluster), backoff *wait.Backoff) error {
	state, err := s.api.get(ctx)
	if err != nil {
		return err
	}
	s.tell(state, set)
	var accepted time.Time
	err = s.api.watchStatefulSet(ctx, func() {
		accepted = time.Now()
		if len(s.logged) > 0 {
			clear(s.logged)
			s.log.Info().Msg("StatefulSet watch resumed")
		}
	}, func(next *statefulSet) {
		if next.epoch() >= state.epoch() { // the watch cache may lag behind the read
			s.tell(next, set)
		}
	})
	switch {
	case accepted.IsZero() || ctx.Err() != nil:
	case time.Since(accepted) >= backoffMax:
		backoff.Reset()
	case backoff.AtMax():
		s.log.Warn().Err(err).Msg("StatefulSet watch keeps ending early; retrying with backoff")
	}
	return err
}

// tell hands on the list that state makes. Why it makes none is logged once.
func (s *Source) tell(state *statefulSet, set func(discovery.Cluster)) {
	c, err := state.cluster(s.api.namespace)
	if err != nil {
		if s.warned != err.Error() {
			s.warned = err.Error()
			s.log.Warn().Err(err).Msg("StatefulSet defines no usable broker list; keeping the last cluster size")
		}
		return
	}
	s.warned = ""
	if c.Epoch == s.last.Epoch && slices.Equal(c.Hosts, s.last.Hosts) {
		return // its status has changed
	}
	s.last = c
	set(c)
}

// trouble logs what keeps the source from asking, and what to do about it, once for each reason.
func (s *Source) trouble(err error) {
	switch status, ok := errors.AsType[*statusError](err); {
	case !ok:
		s.once("away", s.log.Warn().Err(err), "the Kubernetes API cannot be reached; keeping the last cluster size")
	case status.Code == 403:
		s.once("forbidden", s.log.Error().Err(err), "access denied: the pod's Role must allow get and watch on the StatefulSet; "+
			"keeping the last cluster size")
	case status.Code == 401:
		s.once("unauthorized", s.log.Error().Err(err), "the Kubernetes API rejected the service account token; keeping the last cluster size")
	case status.Code == 404:
		s.once("missing", s.log.Error().Err(err), "StatefulSet not found: check the stateful-set setting; keeping the last cluster size")
	case status.Code == 410: // what was to be watched from is too old: it is read again
	default:
		s.once("refused", s.log.Warn().Err(err), "the Kubernetes API returned an error; keeping the last cluster size")
	}
}

// once logs a line unless its reason was logged since the source last worked.
func (s *Source) once(reason string, e *zerolog.Event, message string) {
	if s.logged[reason] {
		e.Discard()
		return
	}
	s.logged[reason] = true
	e.Msg(message)
}

const (
	backoffMin = 100 * time.Millisecond
	backoffMax = 10 * time.Second
)
