package kube

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/wait"
)

// endpointSlice is what counts here of an object of discovery.k8s.io/v1.
type endpointSlice struct {
	Metadata struct {
		Name string `json:"name"`
	} `json:"metadata"`
	Endpoints []struct {
		Hostname  string   `json:"hostname"`
		Addresses []string `json:"addresses"`
	} `json:"endpoints"`
}

// Endpoints resolves the names of brokers from the EndpointSlices of their headless Service, which
// are also the source of the cluster's DNS.
//
// Brokers dial each other before their pods have addresses. Through DNS, that would leave "no such
// name" or an old address in a cache that all clients share, usually for 30 seconds.
type Endpoints struct {
	api     api
	service string
	log     zerolog.Logger

	addresses atomic.Pointer[map[string][]string] // by host; nil while the API server cannot tell
	asked     chan struct{}                       // closed once the first request has ended
}

// NewEndpoints follows the Service in host, which is an entry of the broker list of a Source.
func NewEndpoints(cfg Config, host string) (*Endpoints, error) {
	s, err := New(cfg)
	if err != nil {
		return nil, err
	}
	_, service, _ := strings.Cut(strings.TrimSuffix(host, "."+s.api.namespace), ".")
	return &Endpoints{api: s.api, service: service, log: s.log, asked: make(chan struct{})}, nil
}

// Run keeps the addresses current until ctx ends.
func (e *Endpoints) Run(ctx context.Context) error {
	defer e.api.close()
	path := "/apis/discovery.k8s.io/v1/namespaces/" + url.PathEscape(e.api.namespace) + "/endpointslices"
	selector := url.Values{"labelSelector": {"kubernetes.io/service-name=" + e.service}}
	backoff := wait.Backoff{Min: backoffMin, Max: backoffMax}
	for first := true; ; first = false {
		var list struct {
			Metadata struct {
				ResourceVersion string `json:"resourceVersion"`
			} `json:"metadata"`
			Items []endpointSlice `json:"items"`
		}
		known := map[string]endpointSlice{}
		err := e.api.read(ctx, "EndpointSlices", path+"?"+selector.Encode(), &list)
		if err == nil {
			for _, slice := range list.Items {
				known[slice.Metadata.Name] = slice
			}
			e.publish(known)
		} else if (e.addresses.Swap(nil) != nil || first) && ctx.Err() == nil {
			e.log.Warn().Err(err).Msg("cannot list EndpointSlices; finding brokers through DNS, whose caches may delay them")
		}
		if first {
			close(e.asked)
		}
		if err == nil {
			query := maps.Clone(selector)
			query.Set("resourceVersion", list.Metadata.ResourceVersion)
			began := time.Now()
			err = e.api.watch(ctx, path, query, func() {}, func(object json.RawMessage, deleted bool) error {
				var slice endpointSlice
				if err := json.Unmarshal(object, &slice); err != nil {
					return err
				}
				if known[slice.Metadata.Name] = slice; deleted {
					delete(known, slice.Metadata.Name)
				}
				e.publish(known)
				return nil
			})
			if time.Since(began) >= backoffMax {
				backoff.Reset()
			} else if backoff.AtMax() && ctx.Err() == nil {
				e.log.Warn().Err(err).Msg("EndpointSlice watch keeps ending early; retrying with backoff")
			}
		}
		if !wait.Sleep(ctx, backoff.NextWithin()) {
			return nil
		}
	}
}

func (e *Endpoints) publish(known map[string]endpointSlice) {
	addresses := map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(known)) {
		for _, endpoint := range known[name].Endpoints {
			host := endpoint.Hostname + "." + e.service + "." + e.api.namespace
			addresses[host] = append(addresses[host], endpoint.Addresses...)
		}
	}
	e.addresses.Store(&addresses)
}

// LookupHost returns the addresses of a host. A broker without one is a *net.DNSError, as it would be
// from DNS. Only while the API server cannot tell does LookupHost ask DNS.
func (e *Endpoints) LookupHost(ctx context.Context, host string) ([]string, error) {
	if !strings.HasSuffix(host, "."+e.service+"."+e.api.namespace) {
		return net.DefaultResolver.LookupHost(ctx, host)
	}
	select {
	case <-e.asked:
	case <-ctx.Done():
		return nil, fmt.Errorf("list the EndpointSlices for %s: %w", host, ctx.Err())
	}
	byHost := e.addresses.Load()
	if byHost == nil {
		return net.DefaultResolver.LookupHost(ctx, host)
	}
	addresses := (*byHost)[host]
	if len(addresses) == 0 {
		return nil, &net.DNSError{Err: "the pod has no address", Name: host, IsNotFound: true}
	}
	return addresses, nil
}
