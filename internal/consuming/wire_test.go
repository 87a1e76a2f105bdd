package consuming

import (
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/transport/codec"
)

// Names and sizes on the wire, stated independently of the transport.
const (
	ackModeHeader    = "Skein-Ack-Mode"
	pollIDHeader     = "Skein-Poll-Id"
	ackHeader        = "Skein-Ack"
	damagedHeader    = "Skein-Damaged"
	assignmentHeader = "Skein-Assignment"
	nextHeader       = "Skein-Next-Offset"
	acksByIDParam    = "named"
	ackOnlyParam     = "onlyAck"
	sequenceParam    = "turn"
	registerLimit    = 1 << 20
	binaryRecordHead = 8 + 4
	rawBlockHead     = 3
	rawFrameHead     = 4 + 1 + 1 + 4
	itemsType        = codec.BatchType + "; framing=items"
)

// Peer calls and stored names. Released brokers depend on them.
const (
	callDigest        = "consumers/digest"
	callMember        = "consumers/scoped-member"
	callHistory       = "consumers/before"
	callListOffsets   = "consumers/positions"
	callSeek          = "consumers/seek"
	callEnds          = "consumers/ends"
	callRedeliver     = "consumers/redeliver"
	callExpire        = "consumers/expire"
	callSettings      = "consumers/settings"
	callKnownSettings = "consumers/known-settings"
	activityPrefix    = "a/"
	dlqGenuine        = recordbatch.HiddenPrefix + "dlq"
)
