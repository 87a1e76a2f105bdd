package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/skeinmq/skein/internal/producing"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/topics"
	"github.com/skeinmq/skein/internal/topology"
)

// deadLetterWriter implements consuming.DeadLetters.
type deadLetterWriter struct {
	producer  *producing.Producer
	catalogue *topics.Catalogue
}

// Write creates a missing topic regardless of topic-auto-create, which applies to producers.
func (d deadLetterWriter) Write(ctx context.Context, topic, key string, record recordbatch.Record) error {
	if err := d.producer.Write(ctx, topic, key, record); !errors.Is(err, topology.ErrUnknownTopic) {
		return err
	}
	if _, _, err := d.catalogue.Create(ctx, topic, 0, topology.TopicConfig{}); err != nil {
		return fmt.Errorf("create dead-letter topic %q: %w", topic, err)
	}
	return d.producer.Write(ctx, topic, key, record)
}
