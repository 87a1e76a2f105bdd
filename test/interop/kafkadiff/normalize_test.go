//go:build kafka

package kafkadiff

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
)

// fields maps the path of each value in a response to its text.
type fields map[string]string

// ignored fields describe a particular server, or are free text.
var ignored = []string{"Version", "UnknownTags", "ThrottleMillis", "ErrorMessage", "AcknowledgeErrorMessage", "Host", "Port", "ClusterID", "Documentation", "CurrentLeader", "DivergingEpoch", "SnapshotID", "SessionID"}

// signOnly fields hold broker ids, epochs and times, of which only "unset" is comparable.
var signOnly = []string{"NodeID", "ControllerID", "Leader", "LastTimestamp", "StartTimestamp", "LeaderID", "LeaderEpoch", "Replicas", "ISR", "ProducerID", "LogAppendTime"}

func (t *target) flatten(f fields, v any) {
	if v == nil {
		f["."] = "disconnect"
		return
	}
	t.walk(f, "", "", reflect.ValueOf(v))
}

func (t *target) walk(f fields, path, name string, v reflect.Value) {
	switch {
	case v.Kind() == reflect.Pointer && v.IsNil():
		f[path] = "null"
	case v.Kind() == reflect.Pointer:
		t.walk(f, path, name, v.Elem())
	case name == "ErrorCode":
		f[path] = errorName(int16(v.Int()))
	case name == "TopicID":
		f[path] = fmt.Sprint("set=", !v.IsZero())
	case name == "RecordBatches":
		f[path] = t.describeRecords(decode(v.Bytes()))
	case (name == "MemberID" || name == "LeaderID") && v.Kind() == reflect.String && v.String() != "":
		f[path] = t.alias(v.String())
	case v.CanInt() && slices.Contains(signOnly, name) && v.Int() >= 0:
		f[path] = "set"
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			if field := v.Type().Field(i).Name; !slices.Contains(ignored, field) {
				t.walk(f, path+"."+field, field, v.Field(i))
			}
		}
	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Uint8:
		f[path] = fmt.Sprintf("%.60q", v.Bytes())
	case v.Kind() == reflect.Slice:
		// Clients do not depend on the order of lists, so the entries are sorted.
		entries := make([]fields, v.Len())
		for i := range entries {
			entries[i] = fields{}
			t.walk(entries[i], "", name, v.Index(i))
		}
		slices.SortStableFunc(entries, func(a, b fields) int { return strings.Compare(a.sortKey(), b.sortKey()) })
		f[path+".len"] = fmt.Sprint(len(entries))
		for i, e := range entries {
			for sub, text := range e {
				f[fmt.Sprintf("%s[%d]%s", path, i, sub)] = text
			}
		}
	default:
		f[path] = strings.ReplaceAll(fmt.Sprint(v.Interface()), t.prefix, "")
	}
}

func (f fields) sortKey() string {
	return f[".Topic"] + f[".Group"] + f[".Partition"] + f[".Name"] + f[".ResourceName"] + f[".MemberID"] + fmt.Sprint(f)
}

// alias numbers member ids in the order of their first appearance.
func (t *target) alias(id string) string {
	if t.aliases[id] == "" {
		t.aliases[id] = fmt.Sprintf("member%02d", len(t.aliases))
	}
	return t.aliases[id]
}

func errorName(code int16) string {
	if code == 0 {
		return "NONE"
	}
	return kerr.TypedErrorForCode(code).Message
}
