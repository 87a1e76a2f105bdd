package kafka

import (
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skeinmq/skein/internal/lag"
)

// ClientOptions validates the servers and credentials in s, and returns the options of a client.
func ClientOptions(s *lag.KafkaSettings) ([]kgo.Opt, error) { return check(s) }
