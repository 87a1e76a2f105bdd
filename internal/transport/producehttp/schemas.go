package producehttp

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/recordjson"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/schema"
)

// Schemas finds the schemas of a subject. Its errors match topology.ErrNotFound if there is none.
type Schemas interface {
	Latest(ctx context.Context, subject string) (core.SchemaVersion, *schema.Schema, error)
	InSubject(ctx context.Context, subject string, id int32) (*schema.Schema, error)
}

const schemaTimeout = 10 * time.Second

// schemaParameters select the schemas that convert posted JSON.
var schemaParameters = []string{"schema", "keySchema", "protoMessage", "keyProtoMessage"}

// schemaChoice holds the values of schemaParameters for one topic.
type schemaChoice struct {
	value, key partChoice
}

type partChoice struct {
	version string // "latest", an id, or empty if the part is stored as it is
	message string
}

// set parses a parameter. An empty one is an error, so that an unset variable in a script does not
// turn validation off.
func (c *schemaChoice) set(name, value string) error {
	part := &c.value
	if strings.HasPrefix(name, "key") {
		part = &c.key
	}
	field := &part.message
	if name == "schema" || name == "keySchema" {
		field, value = &part.version, strings.ToLower(strings.TrimSpace(value))
		if id, err := strconv.ParseUint(value, 10, 31); value != "latest" && (err != nil || id == 0) {
			return core.Invalid("%s %.40q: must be latest or a schema id", name, value)
		}
	}
	if *field != "" && *field != value {
		return core.Invalid("%s: sent twice with different values", name)
	}
	*field = strings.Clone(value) // the fast path reuses the memory of the query
	return nil
}

// appendTo appends the choice for use in a stored digest.
func (c schemaChoice) appendTo(b []byte) []byte {
	return fmt.Appendf(b, "%q%q%q%q", c.key.version, c.key.message, c.value.version, c.value.message)
}

// partEncoder converts keys or values. The zero value leaves them unchanged.
type partEncoder struct {
	*schema.Encoder
	schema  *schema.Schema
	id      int32
	evolved bool // "latest" has meant another schema before
}

// topicEncoder converts the records of one topic.
type topicEncoder struct{ key, value partEncoder }

// findEncoder looks up the subjects TOPIC-key and TOPIC-value, as Confluent's serializers do.
func (p *Handler) findEncoder(ctx context.Context, topic string, c schemaChoice) (e topicEncoder, err error) {
	if c == (schemaChoice{}) {
		return e, nil
	}
	ctx, cancel := context.WithTimeout(ctx, schemaTimeout)
	defer cancel()
	if e.key, err = p.findPartEncoder(ctx, "keySchema", topic+"-key", c.key); err == nil {
		e.value, err = p.findPartEncoder(ctx, "schema", topic+"-value", c.value)
	}
	return e, err
}

func (p *Handler) findPartEncoder(ctx context.Context, parameter, subject string, c partChoice) (e partEncoder, err error) {
	switch {
	case c == partChoice{}:
		return e, nil
	case c.version == "":
		return e, core.Invalid("query: a Protobuf message name requires %s", parameter)
	case p.cfg.Schemas == nil:
		return e, core.Invalid("%s: this broker has no schema registry", parameter)
	case c.version == "latest":
		var v core.SchemaVersion
		v, e.schema, err = p.cfg.Schemas.Latest(ctx, subject)
		e.id, e.evolved = v.ID, v.Version > 1
	default:
		id, _ := strconv.ParseInt(c.version, 10, 32) // set has checked it
		e.id = int32(id)
		e.schema, err = p.cfg.Schemas.InSubject(ctx, subject, e.id)
	}
	switch {
	case errors.Is(err, topology.ErrNotFound): // 404 would mean that the topic is missing
		return e, core.Invalid("%s=%s: subject %q has no such schema; register one with 'broker schemas register', or make the subject an alias of one in another context", parameter, c.version, subject)
	case err != nil:
		return e, fmt.Errorf("%s=%s: subject %q: %w", parameter, c.version, subject, err)
	}
	if e.Encoder, err = e.schema.Encoder(e.id, c.message); err != nil {
		if stale := e.schema.Stale(); stale != nil {
			return e, fmt.Errorf("%s=%s: %v; a newer version may exist: %w", parameter, c.version, err, stale)
		}
		return e, core.Invalid("%s=%s: %v", parameter, c.version, err)
	}
	return e, nil
}

// resolveSchemas prepares req to convert its records. It precedes reading the body, so that a slow
// registry holds no memory. If req may be a retry, a failure becomes its Rejection.
func (p *Handler) resolveSchemas(ctx context.Context, req *request) error {
	if req.schemas == (schemaChoice{}) {
		return nil
	}
	if req.kind == bodyBatches {
		return core.Invalid("query: %s is stored as it is, so a schema cannot apply", typeBatches)
	}
	encoder, err := p.findEncoder(ctx, req.Topic, req.schemas)
	req.converter = &converter{p: p, req: req, encoder: encoder}
	if req.kind == bodyOpaque && req.schemas.value.version != "" && req.split != splitNone {
		req.media = typeJSON // whatever its label, so that a byte order mark is removed
	}
	if req.IdempotencyKey == "" {
		return err
	}
	req.Rejection, req.UnstableKeys = err, encoder.key.evolved
	return nil
}

// appendConverted appends a request that has schemas and an idempotency key. The schemas may have
// changed since an earlier attempt, so they reject the request only if that attempt stored nothing.
func (p *Handler) appendConverted(ctx context.Context, c core.Caller, req *request) (res core.AppendResult, err error) {
	warnings := len(req.warnings)
	if req.Rejection == nil {
		if res, err = p.cfg.Appender.Append(ctx, c, &req.AppendRequest); !isRejection(err) {
			return res, err
		}
		req.Rejection = err
	}
	req.MustExist, req.UnstableKeys = true, req.schemas.key.version != ""
	req.warnings = req.warnings[:warnings] // decoding adds its own again
	res, err = p.cfg.Appender.Append(ctx, c, &req.AppendRequest)
	if isRejection(err) || errors.Is(err, topology.ErrUnknownTopic) && !errors.Is(err, topology.ErrOutcomeUnknown) {
		err = req.Rejection
	}
	return res, err
}

// isRejection reports whether err blames the content of a request that has had no effect.
func isRejection(err error) bool {
	return (errors.Is(err, topology.ErrInvalid) || errors.Is(err, topology.ErrTooLarge)) && !errors.Is(err, topology.ErrOutcomeUnknown)
}

// keyAsJSON returns a key from outside the body in the form that the converter expects, if there is one.
func (r *request) keyAsJSON(key []byte) []byte {
	if r.converter == nil || key == nil {
		return key
	}
	return recordjson.AppendBytes(nil, key)
}

// converter is a core.RecordSink that replaces JSON with records in Confluent's framing.
type converter struct {
	p       *Handler
	req     *request
	encoder topicEncoder

	core.RecordSink
	limit     int // of a converted record
	records   int // added in this pass
	kept      int // bytes of the converted records
	workspace int // the most that a conversion has needed
	reserved  int // of the budget, for kept and workspace
	scratch   []byte
}

// Add implements core.RecordSink.
func (c *converter) Add(r recordbatch.Record) error {
	if c.req.Rejection != nil {
		return c.addKey(r)
	}
	if err := c.convert(c.encoder, &r); err != nil {
		return err
	}
	if size := r.Bytes(); size > c.limit {
		return core.RecordTooLarge(size, c.limit)
	}
	return c.RecordSink.Add(r)
}

// addKey adds what is needed to find an earlier copy of r. A key that its schema rejects stays JSON.
func (c *converter) addKey(r recordbatch.Record) error {
	r.Value = nil
	converted := r
	switch err := c.convert(c.encoder, &converted); {
	case err == nil:
		r = converted
	case c.req.schemas.key.version == "" || errors.Is(err, topology.ErrBusy):
		return err
	}
	return c.RecordSink.Add(r)
}

// convert replaces the key, which is always JSON, and the value of r. Null stays null, so that
// tombstones keep working. It drops a header that named the schema of an earlier encoding, because
// deserializers would prefer it to the id before the data.
func (c *converter) convert(e topicEncoder, r *recordbatch.Record) (err error) {
	c.records++
	switch {
	case r.Key == nil:
	case e.key.Encoder != nil:
		if r.Key, err = c.encodeKey(e.key, r.Key); err != nil {
			return err
		}
		r.DropHeader(schema.KeyHeader)
	default:
		if r.Key, err = recordjson.PlainKey(r.Key); err != nil {
			return fmt.Errorf("key without keySchema: %w", err)
		}
	}
	if len(r.Key) > maxKeyBytes {
		return fmt.Errorf("key: %d bytes; the limit is %d", len(r.Key), maxKeyBytes)
	}
	if r.Value != nil && e.value.Encoder != nil {
		r.Value, err = c.encode(e.value, "value", r.Value)
		r.DropHeader(schema.ValueHeader)
	}
	return err
}

// encodeKey converts a key that is JSON. Most keys arrive as text, such as partitionKey=7, so a
// string that the schema rejects is tried again as the JSON that it spells.
func (c *converter) encodeKey(e partEncoder, key []byte) ([]byte, error) {
	encoded, err := c.encode(e, "key", key)
	if _, rejected := errors.AsType[*schemaViolation](err); rejected {
		if text, err := recordjson.PlainKey(key); err == nil && key[0] == '"' && recordjson.Check(text) == nil {
			return c.encode(e, "key", text)
		}
	}
	return encoded, err
}

func (c *converter) encode(e partEncoder, part string, document []byte) (_ []byte, err error) {
	const minResult = 4 << 10
	limit := min(c.limit, minResult+4*len(document))
	for {
		// Requests must stay possible with a small budget, so the estimate takes at most a quarter.
		c.workspace = max(c.workspace, min(2*limit+e.schema.Workspace(len(document)), int(c.p.cfg.Budget.Limit/4)))
		if err := c.reserve(); err != nil {
			return nil, err
		}
		if c.scratch, err = e.Encode(c.scratch[:0], document, limit); !errors.Is(err, schema.ErrTooLarge) || limit == c.limit {
			break
		}
		limit = min(c.limit, 8*limit)
	}
	switch c.kept += len(c.scratch); {
	case errors.Is(err, schema.ErrTooLarge):
		return nil, fmt.Errorf("record %d: the encoded %s exceeds %d bytes: %w", c.records, part, c.limit, topology.ErrTooLarge)
	case err != nil:
		return nil, &schemaViolation{record: c.records, part: part, schemaID: e.id, evolved: e.evolved, stale: e.schema.Stale(), err: err}
	case int64(c.kept) > c.p.cfg.MaxRequestBytes:
		return nil, fmt.Errorf("the encoded records exceed %d bytes; send fewer per request: %w", c.p.cfg.MaxRequestBytes, topology.ErrTooLarge)
	}
	return slices.Clone(c.scratch), c.reserve()
}

// reserve charges the converted records and the workspace to the request.
func (c *converter) reserve() error {
	if more := c.kept + c.workspace - c.reserved; more > 0 {
		more = max(more, min(c.kept, reserveStep))
		if err := c.p.reserve(c.req, int64(more)); err != nil {
			return err
		}
		c.reserved += more
	}
	return nil
}

// schemaViolation reports a key or a value that its schema rejects.
type schemaViolation struct {
	record   int // counted from 1
	part     string
	schemaID int32
	evolved  bool  // as in partEncoder
	stale    error // see schema.Schema.Stale; with it, the record is not known to be invalid
	err      error
}

func (v *schemaViolation) Error() string {
	text := fmt.Sprintf("record %d: the %s does not match schema %d: %v", v.record, v.part, v.schemaID, v.err)
	if v.evolved {
		text += "; if it is for an earlier version, name that schema's id instead of latest (see 'broker schemas versions')"
	}
	return text
}

func (v *schemaViolation) Unwrap() error { return topology.ErrInvalid }

// members returns the fields that the error response adds.
func (v *schemaViolation) members() map[string]any {
	members := map[string]any{"record": v.record, "part": v.part, "schemaId": v.schemaID}
	if field, ok := errors.AsType[*schema.FieldError](v.err); ok {
		members["path"] = field.Path
	}
	return members
}
