package producehttp

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// transactionSchemas holds the choices of a transaction by topic. The empty name has the default.
type transactionSchemas map[string]*schemaChoice

// read parses the schema parameters of a query.
func (t transactionSchemas) read(query url.Values) error {
	for _, name := range schemaParameters {
		if err := t.add(name, query[name]); err != nil {
			return err
		}
	}
	return nil
}

// add parses the values of a parameter, each of which may have a "TOPIC:" prefix.
func (t transactionSchemas) add(name string, values []string) error {
	for _, value := range values {
		topic, rest, scoped := strings.Cut(value, ":")
		if !scoped {
			topic, rest = "", value
		} else if err := topology.CheckTopicName(topic, false); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		if t[topic] == nil {
			t[topic] = new(schemaChoice)
		}
		if err := t[topic].set(name, rest); err != nil {
			return err
		}
	}
	return nil
}

// of returns the topic's own choices, completed by the default ones.
func (t transactionSchemas) of(topic string) (c schemaChoice) {
	or := func(a, b partChoice) partChoice {
		return partChoice{version: cmp.Or(a.version, b.version), message: cmp.Or(a.message, b.message)}
	}
	for _, choice := range []*schemaChoice{t[topic], t[""]} {
		if choice != nil {
			c.key, c.value = or(c.key, choice.key), or(c.value, choice.value)
		}
	}
	return c
}

// checkTopics rejects a choice for a topic without records, because a misspelled name would leave
// the intended topic's records unconverted.
func (t transactionSchemas) checkTopics(topics []core.OutboxRecords) error {
	for topic := range t {
		if topic != "" && !slices.ContainsFunc(topics, func(r core.OutboxRecords) bool { return r.Topic == topic }) {
			return core.Invalid("query: a schema is chosen for topic %q, but the transaction has no record for it", topic)
		}
	}
	return nil
}

// listTopics sets in.Topics to those of the body, without their records.
func (r *request) listTopics(in *core.OutboxRequest) error {
	in.Topics = nil
	seen := map[string]bool{}
	return r.decoder.DecodeRouted(r.body, recordbatch.Record{}, func(topic string, _ int32, _ recordbatch.Record) error {
		r.decoder.Reset()
		if seen[topic] {
			return nil
		}
		if seen[topic] = true; len(seen) > core.MaxOutboxPartitions {
			return topology.ErrTooLarge
		}
		in.Topics = append(in.Topics, core.OutboxRecords{Topic: topic})
		return topology.CheckTopicName(topic, false)
	})
}

// lookupError carries a failure that is not the body's fault through the body's parser.
type lookupError struct{ error }

// transactionConverter returns the function that converts each record of a transaction.
func (p *Handler) transactionConverter(ctx context.Context, caller core.Caller, req *request, schemas transactionSchemas) func(string, *recordbatch.Record) error {
	if len(schemas) == 0 {
		return func(string, *recordbatch.Record) error { return nil }
	}
	req.decoder.Schemas = true
	c, encoders := &converter{p: p, req: req, limit: core.MaxOutboxBytes}, map[string]topicEncoder{}
	return func(topic string, r *recordbatch.Record) (err error) {
		e, known := encoders[topic]
		if !known {
			// Errors describe the schema, so the permission cannot wait for the commit.
			if err = topology.CheckTopicName(topic, false); err == nil && p.cfg.Authorizer != nil {
				err = p.cfg.Authorizer.Authorize(caller, core.OpWrite, core.ResourceTopic, topic)
			}
			if err == nil {
				e, err = p.findEncoder(ctx, topic, schemas.of(topic))
			}
			if err != nil {
				return lookupError{err}
			}
			encoders[topic] = e
		}
		return c.convert(e, r)
	}
}
