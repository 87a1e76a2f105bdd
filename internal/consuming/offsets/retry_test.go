package offsets

import (
	"errors"
	"reflect"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
)

func TestRetriesAreNotOffsets(t *testing.T) {
	b := appendRetry(nil, &Retry{Deliveries: 3, Due: 5, FailedAt: 4, Reason: "why"})
	if _, err := DecodeEntry(b); !errors.Is(err, errCorruptEntry) {
		t.Errorf("a retry is read as a position: %v", err)
	}
	if _, err := DecodeEntry(EncodeSettings(&topology.GroupSettingsChange{})); !errors.Is(err, errCorruptEntry) {
		t.Errorf("settings are read as a position: %v", err)
	}
	if p, err := DecodeEntry(AppendEntry(nil, Entry{Offset: 1, Reason: ByPoll})); err != nil || p.Offset != 1 {
		t.Errorf("a position: %+v, %v", p, err)
	}
}

func FuzzDecodeRetry(f *testing.F) {
	f.Add(appendRetry(nil, &Retry{Deliveries: 3, Due: 5, FailedAt: 4, Reason: "why"}))
	f.Add(appendRetry(nil, &Retry{Done: true}))
	f.Add([]byte{2, 0})
	f.Fuzz(func(t *testing.T, b []byte) {
		r, err := decodeRetry(b)
		if err != nil {
			if !errors.Is(err, errRetry) {
				t.Error(err)
			}
			return
		}
		if got := appendRetry(nil, &r); string(got) != string(b) {
			t.Errorf("%x is %x again", b, got)
		}
	})
}

func FuzzParseRetryKey(f *testing.F) {
	f.Add(retryKey("g", 12))
	f.Add("g")
	f.Add("\x0012345678")
	f.Fuzz(func(t *testing.T, key string) {
		group, offset, ok := parseRetryKey(key)
		if ok && (retryKey(group, offset) != key || isGroupKey(key)) {
			t.Errorf("%q: group %q, offset %d", key, group, offset)
		}
	})
}

func FuzzDecodeSettings(f *testing.F) {
	f.Add(EncodeSettings(&topology.GroupSettingsChange{}))
	f.Add([]byte("\x03{\"maxDeliveries\":3,\"retryDelay\":\"1m30s\",\"retryDelayMax\":\"1h\",\"deadLetterTopic\":\"x\"}"))
	f.Fuzz(func(t *testing.T, b []byte) {
		c, err := decodeSettings(b)
		if err != nil {
			if !errors.Is(err, errSettings) {
				t.Error(err)
			}
			return
		}
		if again, err := decodeSettings(EncodeSettings(&c)); err != nil || !reflect.DeepEqual(again, c) {
			t.Errorf("%s is %+v again: %v", b, again, err)
		}
	})
}
