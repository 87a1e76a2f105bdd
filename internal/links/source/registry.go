package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/lag"
	"github.com/skeinmq/skein/internal/metadata/registry/remote"
	"github.com/skeinmq/skein/internal/metadata/schema"
	"go.yaml.in/yaml/v3"
)

// setRegistry applies schema-registry: false, a URL, or settings. By default, a link with http-servers
// follows the registry there.
func (l *Link) setRegistry(n *yaml.Node, dir string) (err error) {
	var s struct {
		URL          string `yaml:"url"`
		Username     string `yaml:"username"`
		Password     string `yaml:"password"`
		PasswordFile string `yaml:"password-file"`
		TokenFile    string `yaml:"token-file"`
	}
	if on, notBool := units.ParseBool(n.Value); n.IsZero() || n.Value != "" && notBool == nil && !on {
		l.Schemas = n.IsZero() && l.http != nil
		return nil
	} else if s.URL = n.Value; n.Kind != yaml.ScalarNode {
		text, _ := yaml.Marshal(n) // it was decoded from YAML
		if err := decodeStrict(text, &s); err != nil {
			return err
		}
	}
	if _, err := remote.New(remote.Config{URL: s.URL}); err != nil {
		return err
	}
	login := lag.SASLSettings{Username: s.Username, Password: s.Password, PasswordFile: resolve(dir, s.PasswordFile), TokenFile: resolve(dir, s.TokenFile)}
	l.Schemas, l.registry = true, &httpAPI{servers: []string{s.URL}, sasl: &login}
	_, err = l.registry.credentials()
	return err
}

// ErrNoRegistry means that the Skein cluster at http-servers has no registry of its own.
var ErrNoRegistry = errors.New(`the source has no built-in schema registry; if it uses another, set "schema-registry" in the link`)

// readRegistry calls read with a client of the registry that the link follows.
func readRegistry[T any](ctx context.Context, s *Source, read func(*remote.Client) (T, error)) (result T, err error) {
	api := cmp.Or(s.registry, s.http)
	url := api.servers[0]
	if s.registry == nil {
		client, err := s.connectHTTP(ctx)
		if err != nil {
			return result, err
		}
		url = client.URL() + "/registry"
		client.Close()
	}
	login, err := api.credentials()
	if err != nil {
		return result, err
	}
	client, err := remote.NewWith(remote.Config{URL: url, User: login.User, Password: cmp.Or(login.Token, login.Password)}, api.tls.Clone(), api.dial)
	if err != nil {
		return result, err
	}
	defer client.Close()
	result, err = read(client)
	// The cluster has an external registry, or none.
	absent := []int{http.StatusNotFound, http.StatusConflict, http.StatusNotImplemented}
	if e, ok := errors.AsType[remote.StatusError](err); ok && s.registry == nil && slices.Contains(absent, e.Status) {
		return result, ErrNoRegistry
	}
	return result, err
}

// ExportSchemas reads the registry that the link follows, and returns what it has skipped as notes.
func (s *Source) ExportSchemas(ctx context.Context) (set core.SchemaSet, notes []string, err error) {
	set, err = readRegistry(ctx, s, func(c *remote.Client) (core.SchemaSet, error) {
		return c.Export(ctx, func(note string) { notes = append(notes, "schemas: "+note) })
	})
	return set, notes, err
}

// ExportSchema reads the part of that registry that a record needs.
func (s *Source) ExportSchema(ctx context.Context, ref schema.Ref) (core.SchemaSet, error) {
	return readRegistry(ctx, s, func(c *remote.Client) (core.SchemaSet, error) { return c.ExportSchema(ctx, ref) })
}

// ErrNotFollowing is why a link without a registry does not copy a schema.
var ErrNotFollowing = errors.New(`the link follows no registry; set "schema-registry" in it, or "http-servers" for a Skein source`)

// SchemaNote describes a schema that records name, and the link has not copied.
func SchemaNote(ref schema.Ref, why error) string {
	return fmt.Sprintf("records name schema %s, which is not copied: %v", ref, why)
}

// MaxSchemaID bounds the ids that a link recognizes in records. Higher ones are more likely binary data.
const MaxSchemaID = 1<<24 - 1

// SchemasOf returns the schemas that the key and the value of r name in Confluent's framing, or zero Refs.
func SchemasOf(r *recordbatch.Record) (refs [2]schema.Ref) {
	var headers [2][]byte
	for _, h := range r.Headers {
		if i := slices.Index([]string{schema.KeyHeader, schema.ValueHeader}, h.Key); i >= 0 {
			headers[i] = h.Value
		}
	}
	for i, data := range [2][]byte{r.Key, r.Value} {
		isLong := i == 0 && len(data) == 8 && headers[i] == nil // most keys of Kafka's LongSerializer look framed
		if frame, ok := schema.ParseFrame(data, headers[i]); ok && frame.Ref.ID <= MaxSchemaID && !isLong {
			refs[i] = frame.Ref
		}
	}
	return refs
}
