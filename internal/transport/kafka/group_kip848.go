package kafka

import (
	"context"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// rejectKIP848 makes a consumer with group.protocol=consumer fail at once.
func rejectKIP848(context.Context, *call, *kmsg.ConsumerGroupHeartbeatRequest) kmsg.Response {
	return &kmsg.ConsumerGroupHeartbeatResponse{
		ErrorCode:    kerr.UnsupportedVersion.Code,
		ErrorMessage: new("Skein does not support KIP-848 groups; set group.protocol=classic"),
	}
}

// needsKIP848Rejection reports whether ConsumerGroupHeartbeat is advertised to a client. Without it,
// librdkafka waits forever and logs nothing. Other clients report its absence or fall back to the
// classic protocol, so they must not see it.
func (s *session) needsKIP848Rejection() bool {
	version := s.softwareVersion
	if _, library, ok := strings.Cut(version, "rdkafka-"); ok { // a binding, as in 2.8.0-rdkafka-2.8.0
		version = library
	} else if s.software != "librdkafka" && !strings.HasPrefix(s.software, "confluent-kafka-") {
		return false
	}
	var major, minor int
	_, _ = fmt.Sscanf(strings.TrimPrefix(version, "v"), "%d.%d", &major, &minor)
	return major > 2 || major == 2 && minor >= 4 // earlier versions lack KIP-848
}
