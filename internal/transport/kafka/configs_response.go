package kafka

import (
	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// configsResponse is a DescribeConfigs response in versions 0 to 4. In the flexible version a value may
// exceed 32 KiB, which kmsg reads but does not write. A link needs that for the margins and the
// boundaries of a topic with many partitions.
type configsResponse struct {
	kmsg.DescribeConfigsResponse
}

// AppendTo implements kmsg.Response.
func (r *configsResponse) AppendTo(b []byte) []byte {
	if !r.IsFlexible() {
		return r.DescribeConfigsResponse.AppendTo(b)
	}
	b = kbin.AppendInt32(b, r.ThrottleMillis)
	b = kbin.AppendCompactArrayLen(b, len(r.Resources))
	for _, resource := range r.Resources {
		b = kbin.AppendInt16(b, resource.ErrorCode)
		b = appendLongString(b, resource.ErrorMessage)
		b = kbin.AppendInt8(b, int8(resource.ResourceType))
		b = appendLongString(b, &resource.ResourceName)
		b = kbin.AppendCompactArrayLen(b, len(resource.Configs))
		for i := range resource.Configs {
			b = appendConfigEntry(b, &resource.Configs[i])
		}
		b = append(b, noTags)
	}
	return append(b, noTags)
}

func appendConfigEntry(b []byte, e *configEntry) []byte {
	b = appendLongString(b, &e.Name)
	b = appendLongString(b, e.Value)
	b = kbin.AppendBool(b, e.ReadOnly)
	b = kbin.AppendInt8(b, int8(e.Source))
	b = kbin.AppendBool(b, e.IsSensitive)
	b = kbin.AppendCompactArrayLen(b, len(e.ConfigSynonyms))
	for _, synonym := range e.ConfigSynonyms {
		b = appendLongString(b, &synonym.Name)
		b = appendLongString(b, synonym.Value)
		b = kbin.AppendInt8(b, int8(synonym.Source))
		b = append(b, noTags)
	}
	b = kbin.AppendInt8(b, int8(e.ConfigType))
	b = appendLongString(b, e.Documentation)
	return append(b, noTags)
}

// appendLongString appends a compact nullable string of any length.
func appendLongString(b []byte, s *string) []byte {
	if s == nil {
		return kbin.AppendUvarint(b, 0)
	}
	b = kbin.AppendUvarint(b, uint32(len(*s))+1)
	return append(b, *s...)
}
