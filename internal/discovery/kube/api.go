package kube

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

const (
	maxObject   = 4 << 20          // bytes of a StatefulSet or an event; etcd keeps no larger ones
	getTimeout  = 10 * time.Second // of a request without the watch, and until a watch begins
	watchFor    = 5 * time.Minute  // after which the API server ends a watch, and up to as long again by chance
	watchLinger = 30 * time.Second // how much longer it may take to do so
)

// api asks the API server about one StatefulSet and its pods.
type api struct {
	server, account, namespace, name string

	ca     []byte // that client trusts
	client *http.Client
}

// statusError is an error response of the API server, in the encoding of its Status object.
type statusError struct {
	Code    int    `json:"code"`
	Message string `json:"message"`
}

func (e *statusError) Error() string { return fmt.Sprintf("%d: %s", e.Code, e.Message) }

// statefulSets returns the path of the namespace's StatefulSets.
func (a *api) statefulSets() string {
	return "/apis/apps/v1/namespaces/" + url.PathEscape(a.namespace) + "/statefulsets"
}

// get reads the StatefulSet.
func (a *api) get(ctx context.Context) (*statefulSet, error) {
	var s statefulSet
	return &s, a.read(ctx, "StatefulSet", a.statefulSets()+"/"+url.PathEscape(a.name), &s)
}

// read decodes the object at path. kind names it in errors.
func (a *api) read(ctx context.Context, kind, path string, object any) error {
	ctx, cancel := context.WithTimeout(ctx, getTimeout)
	defer cancel()
	resp, err := a.request(ctx, path)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxObject)).Decode(object); err != nil {
		return fmt.Errorf("read the %s: %w", kind, err)
	}
	return nil
}

// watchStatefulSet calls begun once the API server accepts the watch, then see with a cached state and
// every later one.
//
// The watch starts at resource version 0 ("any"). The object's own version is not a valid start:
// after an API server restart it predates the watch cache, and every attempt fails with 410.
func (a *api) watchStatefulSet(ctx context.Context, begun func(), see func(*statefulSet)) error {
	// A Role that names one object allows to watch it only by this selector.
	query := url.Values{"fieldSelector": {"metadata.name=" + a.name}, "resourceVersion": {"0"}}
	return a.watch(ctx, a.statefulSets(), query, begun, statefulSetHandler(see))
}

// eventHandler takes an object that was added, modified or deleted. An error ends the watch.
type eventHandler func(object json.RawMessage, deleted bool) error

func statefulSetHandler(see func(*statefulSet)) eventHandler {
	return func(object json.RawMessage, deleted bool) error {
		if deleted {
			return &statusError{http.StatusNotFound, "the StatefulSet was deleted"}
		}
		var s statefulSet
		if err := json.Unmarshal(object, &s); err != nil {
			return fmt.Errorf("watch the StatefulSet: %w", err)
		}
		see(&s)
		return nil
	}
}

// watch follows the objects at path that query selects. It returns nil when the server ends the watch,
// as it does every few minutes.
func (a *api) watch(ctx context.Context, path string, query url.Values, begun func(), see eventHandler) error {
	during := watchFor + rand.N(watchFor)
	ctx, cancel := context.WithTimeout(ctx, during+watchLinger)
	defer cancel()
	query.Set("watch", "true")
	query.Set("timeoutSeconds", strconv.Itoa(int(during.Seconds())))
	resp, err := a.request(ctx, path+"?"+query.Encode())
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	begun()
	return events(resp.Body, see)
}

// events reads the events of a watch until it ends.
func events(r io.Reader, see eventHandler) error {
	bounded := &io.LimitedReader{R: r}
	for dec := json.NewDecoder(bounded); ; {
		var event struct {
			Type   string          `json:"type"`
			Object json.RawMessage `json:"object"`
		}
		bounded.N = maxObject
		switch err := dec.Decode(&event); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return fmt.Errorf("read a watch event: %w", err)
		}
		switch event.Type {
		case "ADDED", "MODIFIED", "DELETED":
			if err := see(event.Object, event.Type == "DELETED"); err != nil {
				return err
			}
		case "ERROR":
			var s statusError
			if err := json.Unmarshal(event.Object, &s); err != nil {
				return fmt.Errorf("read a watch event: %w", err)
			}
			return &s
		}
	}
}

// request sends a GET request. Any status other than 200 is a *statusError.
func (a *api) request(ctx context.Context, path string) (*http.Response, error) {
	if err := a.connect(); err != nil {
		return nil, err
	}
	token, err := os.ReadFile(filepath.Join(a.account, "token")) // it is renewed within the hour
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, a.server+path, nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Accept", "application/json")
	req.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	req.Header.Set("User-Agent", "skein")
	resp, err := a.client.Do(req)
	if err != nil || resp.StatusCode == http.StatusOK {
		return resp, err
	}
	defer func() { _ = resp.Body.Close() }()
	body, _ := io.ReadAll(io.LimitReader(resp.Body, 4<<10)) // what came of it
	var s statusError
	if json.Unmarshal(body, &s) != nil || s.Message == "" {
		s.Message = http.StatusText(resp.StatusCode)
	}
	return nil, &statusError{resp.StatusCode, s.Message}
}

// connect makes the client, and another one when the authority of the API server has changed.
func (a *api) connect() error {
	ca, err := os.ReadFile(filepath.Join(a.account, "ca.crt"))
	if err != nil {
		return err
	}
	if a.client != nil && bytes.Equal(ca, a.ca) {
		return nil
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(ca) {
		return fmt.Errorf("%s has no certificate", filepath.Join(a.account, "ca.crt"))
	}
	a.close()
	a.ca, a.client = ca, &http.Client{Transport: &http.Transport{
		// The kernel finds out that the other side is gone, on connections that say nothing for minutes.
		DialContext:           (&net.Dialer{Timeout: getTimeout, KeepAlive: 15 * time.Second}).DialContext,
		TLSClientConfig:       &tls.Config{RootCAs: pool, MinVersion: tls.VersionTLS12},
		TLSHandshakeTimeout:   getTimeout,
		ResponseHeaderTimeout: getTimeout,
		IdleConnTimeout:       time.Minute,
	}}
	return nil
}

// close lets go of connections that wait for the next request.
func (a *api) close() {
	if a.client != nil {
		a.client.CloseIdleConnections()
	}
}
