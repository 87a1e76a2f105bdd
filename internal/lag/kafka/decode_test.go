package kafka

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/lag"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// vector is one record of testdata/offsets-topic-vectors.json: bytes as Kafka writes them, or as nobody should, and what they mean.
type vector struct {
	Name    string  `json:"name"`
	Key     string  `json:"key_hex"`
	Value   *string `json:"value_hex"` // null is a tombstone
	Correct meaning `json:"correct"`
}

type meaning struct {
	Type       string  `json:"type"`
	Group      string  `json:"group"`
	Topic      string  `json:"topic"`
	Partition  int32   `json:"partition"`
	Offset     int64   `json:"offset"`
	Timestamp  int64   `json:"timestamp"`
	Owners     []owner `json:"owners"`
	Member     string  `json:"member"`
	TopicID    string  `json:"topic_id"`
	Partitions []int32 `json:"partitions"`
}

type owner struct {
	ClientID  string `json:"client_id"`
	Owner     string `json:"owner"`
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
}

func (v vector) bytes(t testing.TB) (key, value []byte) {
	t.Helper()
	key, err := hex.DecodeString(v.Key)
	if err == nil && v.Value != nil {
		value, err = hex.DecodeString(*v.Value)
	}
	if err != nil {
		t.Fatalf("%s: %v", v.Name, err)
	}
	return key, value
}

func vectors(t testing.TB) []vector {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", "offsets-topic-vectors.json"))
	if err != nil {
		t.Fatal(err)
	}
	var all []vector
	if err := json.Unmarshal(text, &all); err != nil {
		t.Fatal(err)
	}
	if len(all) == 0 {
		t.Fatal("no vectors")
	}
	return all
}

// meaningOf puts what Decode returned in the words of the vectors.
func meaningOf(r Record, err error) meaning {
	if err != nil {
		return meaning{Type: "skip"}
	}
	m := meaning{Group: r.Group, Topic: r.Topic, Partition: r.Partition, Offset: r.Offset, Timestamp: r.Timestamp}
	switch r.Kind {
	case Ignored:
		return meaning{Type: "ignore"}
	case Committed:
		m.Type = "commit"
	case CommitRemoved:
		m.Type = "commit_removed"
	case GroupRemoved:
		m.Type = "group_removed"
	case Joined:
		m.Type = "owners"
		if len(r.Members) == 0 {
			m.Type = "clear_owners"
			break
		}
		m.Owners = []owner{}
		for _, member := range r.Members {
			for _, of := range member.Partitions {
				for _, p := range of.Partitions {
					m.Owners = append(m.Owners, owner{member.ClientID, member.Host, of.Topic, p})
				}
			}
		}
	case Assigned:
		m.Type = "assignment_848"
		m.Member, m.TopicID, m.Partitions = r.Members[0].ID, hex.EncodeToString(r.Assignment[0].ID[:]), r.Assignment[0].Partitions
	}
	return m
}

func TestDecodeReadsTheVectors(t *testing.T) {
	for _, v := range vectors(t) {
		t.Run(v.Name, func(t *testing.T) {
			if got := meaningOf(Decode(v.bytes(t))); !reflect.DeepEqual(got, v.Correct) {
				t.Errorf("got  %+v\nwant %+v", got, v.Correct)
			}
		})
	}
}

func TestDecodeTellsTheReason(t *testing.T) {
	key := commitKey("g", "t", 0)
	for _, c := range []struct {
		name       string
		key, value []byte
		want       error
	}{
		{"no key", nil, nil, ErrKey},
		{"negative type", []byte{0xff, 0xff}, nil, ErrKey},
		{"key cut", key[:5], nil, ErrKey},
		{"negative partition", commitKey("g", "t", -1), nil, ErrKey},
		{"value cut", key, []byte{0, 3, 0}, ErrValue},
		{"newer value", key, []byte{0, 5, 0}, ErrValueVersion},
	} {
		if _, err := Decode(c.key, c.value); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, err, c.want)
		}
	}
}

// Metadata of more than 126 bytes has a length of two bytes in the newest form.
func TestDecodeReadsACommitWithLongMetadata(t *testing.T) {
	value := kmsg.NewOffsetCommitValue()
	value.Version, value.Offset, value.CommitTimestamp, value.Metadata = 4, 7, 1_700_000_000_123, strings.Repeat("m", 200)
	value.TopicID = [16]byte{15: 9}
	r, err := Decode(commitKey("g", "t", 3), value.AppendTo(nil))
	want := Record{Kind: Committed, Group: "g", Topic: "t", Partition: 3, Offset: 7, Timestamp: 1_700_000_000_123, TopicID: [16]byte{15: 9}}
	if err != nil || !reflect.DeepEqual(r, want) {
		t.Errorf("got %+v, %v\nwant %+v", r, err, want)
	}
}

func TestDecodeReadsMembersOfTheNewProtocol(t *testing.T) {
	key := []byte("\x00\x05\x00\x01g\x00\x03m-1")
	r, err := Decode(key, []byte("\x00\x00"+"\x00"+"\x02r"+"\x04app"+"\x03/h"+"\x01rest"))
	want := Record{Kind: MemberJoined, Group: "g", Members: []lag.Member{{ID: "m-1", ClientID: "app", Host: "/h"}}}
	if err != nil || !reflect.DeepEqual(r, want) {
		t.Errorf("got %+v, %v\nwant %+v", r, err, want)
	}
	if r, err := Decode(key, nil); err != nil || r.Kind != MemberLeft || r.Members[0].ID != "m-1" {
		t.Errorf("a tombstone gave %+v, %v", r, err)
	}
}

func commitKey(group, topic string, partition int32) []byte {
	k := kmsg.NewOffsetCommitKey()
	k.Version, k.Group, k.Topic, k.Partition = 1, group, topic, partition
	return k.AppendTo(nil)
}

// FuzzDecode checks that Decode never panics or over-allocates, and that commits round-trip.
func FuzzDecode(f *testing.F) {
	for _, v := range vectors(f) {
		key, value := v.bytes(f)
		f.Add(key, value)
	}
	var before, after runtime.MemStats
	f.Fuzz(func(t *testing.T, key, value []byte) {
		runtime.ReadMemStats(&before)
		r, err := Decode(key, value)
		runtime.ReadMemStats(&after)
		if spent, most := after.TotalAlloc-before.TotalAlloc, uint64(1<<20+64*(len(key)+len(value))); spent > most {
			t.Fatalf("%d bytes of input cost %d bytes of memory", len(key)+len(value), spent)
		}
		if err != nil || r.Kind != Committed {
			return
		}
		again := kmsg.OffsetCommitValue{Version: 4, Offset: r.Offset, CommitTimestamp: r.Timestamp, TopicID: r.TopicID}
		if r2, err := Decode(commitKey(r.Group, r.Topic, r.Partition), again.AppendTo(nil)); err != nil || !reflect.DeepEqual(r, r2) {
			t.Fatalf("written again, %+v became %+v, %v", r, r2, err)
		}
	})
}
