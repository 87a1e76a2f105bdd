// Package remote reads from another schema registry through Confluent's REST API.
package remote

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	maxResponseBytes = 32 << 20
	maxConnections   = 8
	requestTimeout   = 8 * time.Second
)

// Config locates a registry. A password without a user is a bearer token.
type Config struct{ URL, User, Password string }

// Client is safe for concurrent use. A registry's report that something is absent becomes a
// *core.SchemaError, and every other failure topology.ErrUnavailable.
type Client struct {
	cfg  Config
	http *http.Client
}

// New validates cfg. It opens no connection.
func New(cfg Config) (*Client, error) { return NewWith(cfg, nil, nil) }

// NewWith is New with a TLS configuration and a dialer. Either is nil for the default.
func NewWith(cfg Config, config *tls.Config, dial func(ctx context.Context, network, addr string) (net.Conn, error)) (*Client, error) {
	u, err := url.Parse(cfg.URL)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || strings.ContainsAny(cfg.URL, "@?#") {
		return nil, errors.New("must be an http or https URL without credentials or a query")
	}
	cfg.URL = strings.TrimRight(cfg.URL, "/")
	return &Client{cfg, &http.Client{
		Transport: &http.Transport{
			Proxy: http.ProxyFromEnvironment, MaxConnsPerHost: maxConnections, MaxIdleConnsPerHost: maxConnections, IdleConnTimeout: time.Minute,
			TLSClientConfig: config, DialContext: dial,
		},
		Timeout: requestTimeout,
		// A registry must not direct requests, and their credentials, to another address.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}, nil
}

// Close closes idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

func get[T any](ctx context.Context, c *Client, path string) (v T, _ error) {
	fail := func(format string, args ...any) error {
		return fmt.Errorf("%w: external schema registry: GET %.600s: %s", topology.ErrUnavailable, path, fmt.Sprintf(format, args...))
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.cfg.URL+path, nil)
	if err != nil {
		return v, fail("%v", err)
	}
	req.Header.Set("Accept", "application/vnd.schemaregistry.v1+json, application/json")
	if c.cfg.User != "" {
		req.SetBasicAuth(c.cfg.User, c.cfg.Password)
	} else if c.cfg.Password != "" {
		req.Header.Set("Authorization", "Bearer "+c.cfg.Password)
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return v, fail("%v", cmp.Or(errors.Unwrap(err), err))
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes+1))
	var rejection core.SchemaError
	switch {
	case err != nil:
		return v, fail("%v", err)
	case len(body) > maxResponseBytes:
		return v, fail("the response exceeds %d MiB", maxResponseBytes>>20)
	case resp.StatusCode == http.StatusOK:
		if err := json.Unmarshal(body, &v); err != nil {
			return v, fail("unexpected response: %v", err)
		}
		return v, nil
	case json.Unmarshal(body, &rejection) == nil && rejection.Code/100 == http.StatusNotFound: // a plain 404 means a wrong URL
		return v, rejection.Code.Errorf("%.600s", rejection.Message)
	case resp.StatusCode == http.StatusNotFound:
		return v, StatusError{fail("status 404 Not Found; check the URL's path, which is /registry for a Skein cluster"), resp.StatusCode}
	}
	return v, StatusError{fail("status %d %s", resp.StatusCode, http.StatusText(resp.StatusCode)), resp.StatusCode}
}

// StatusError is a failure with an HTTP response.
type StatusError struct {
	error
	Status int
}

func (e StatusError) Unwrap() error { return e.error }

// getVersion fills in the type, which a registry omits for Avro.
func (c *Client) getVersion(ctx context.Context, path string) (core.SchemaVersion, error) {
	v, err := get[core.SchemaVersion](ctx, c, path)
	v.Type = cmp.Or(v.Type, "AVRO")
	return v, err
}

// subjectPath also escapes dots, so that no server takes a name for a relative path.
func subjectPath(prefix, subject string) string {
	if strings.Trim(subject, ".") == "" {
		return prefix + strings.ReplaceAll(subject, ".", "%2E")
	}
	return prefix + url.PathEscape(subject)
}

func deletedQuery(withDeleted bool) string {
	if withDeleted {
		return "?deleted=true"
	}
	return ""
}

// Schema returns the schema with an id.
func (c *Client) Schema(ctx context.Context, id int32) (core.Schema, error) {
	v, err := c.getVersion(ctx, fmt.Sprint("/schemas/ids/", id))
	return v.Schema, err
}

// SchemaByGUID returns the schema with a GUID, and its id. It finds only schemas of the default
// context, in which this client resolves references.
func (c *Client) SchemaByGUID(ctx context.Context, guid string) (int32, core.Schema, error) {
	path := "/schemas/guids/" + url.PathEscape(guid)
	v, err := c.getVersion(ctx, path)
	if err != nil {
		return 0, core.Schema{}, err
	}
	ids, err := get[[]struct {
		Context string `json:"context"`
		ID      int32  `json:"id"`
	}](ctx, c, path+"/ids")
	for _, in := range ids {
		if err == nil && in.Context == "." && in.ID > 0 {
			return in.ID, v.Schema, nil
		}
	}
	return 0, core.Schema{}, cmp.Or(err, core.InvalidSchema.Errorf("it has no id in the registry's default context"))
}

// SubjectsOf returns the subjects that have a schema.
func (c *Client) SubjectsOf(ctx context.Context, id int32) (names []string, _ error) {
	versions, err := get[[]core.SchemaReference](ctx, c, fmt.Sprintf("/schemas/ids/%d/versions", id))
	for _, v := range versions {
		names = append(names, v.Subject)
	}
	return names, err
}

// Subjects returns the sorted names of all subjects.
func (c *Client) Subjects(ctx context.Context, withDeleted bool) ([]string, error) {
	names, err := get[[]string](ctx, c, "/subjects"+deletedQuery(withDeleted))
	slices.Sort(names)
	return names, err
}

// Numbers returns the version numbers of a subject in ascending order.
func (c *Client) Numbers(ctx context.Context, subject string, withDeleted bool) ([]int32, error) {
	numbers, err := get[[]int32](ctx, c, subjectPath("/subjects/", subject)+"/versions"+deletedQuery(withDeleted))
	slices.Sort(numbers)
	return numbers, err
}

// Version returns the latest version of a subject, or a numbered one, which may be deleted.
func (c *Client) Version(ctx context.Context, subject string, version int32) (core.SchemaVersion, error) {
	name := "latest"
	if version != core.LatestVersion {
		name = fmt.Sprint(version, deletedQuery(true))
	}
	return c.getVersion(ctx, subjectPath("/subjects/", subject)+"/versions/"+name)
}

// Settings returns a subject's own compatibility settings, or the defaults if it is "".
func (c *Client) Settings(ctx context.Context, subject string) (core.SubjectSettings, error) {
	config, err := get[struct {
		CompatibilityLevel string `json:"compatibilityLevel"`
		Normalize          *bool  `json:"normalize"`
		core.SubjectOptions
	}](ctx, c, strings.TrimSuffix(subjectPath("/config/", subject), "/"))
	if errors.Is(err, topology.ErrNotFound) {
		err = nil
	}
	return core.SubjectSettings{Compatibility: config.CompatibilityLevel, Normalize: config.Normalize, SubjectOptions: config.SubjectOptions}, err
}

// Aliases returns the names of the aliases of a context's subjects. Older registries report none, or fail.
func (c *Client) Aliases(ctx context.Context, contextPrefix string) (names []string, _ error) {
	list, err := get[[]struct{ Aliases []string }](ctx, c, "/schemas?aliases=true&latestOnly=true&deleted=true&subjectPrefix="+url.QueryEscape(contextPrefix))
	for _, v := range list {
		names = append(names, v.Aliases...)
	}
	return names, err
}
