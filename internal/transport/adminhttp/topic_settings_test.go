package adminhttp

import (
	"encoding/json"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/transport/httpd"
)

func TestTopicSettings(t *testing.T) {
	for config, want := range map[string]string{
		`{"retentionMs":"1.5d","retentionBytes":"1Gi"}`:    `{"retentionMs":129600000,"retentionBytes":1073741824}`,
		`{"retention.ms":"60000","SEGMENT_BYTES":"10 MB"}`: `{"retentionMs":60000,"segmentBytes":10000000}`,
		`{"retentionMs":"Forever","segmentMs":null}`:       `{"retentionMs":-1,"segmentMs":null}`,
		`{"retentionMs":6.048e+08}`:                        `{"retentionMs":604800000}`,
		`{"retention":"1y","segmentMs":"365 days"}`:        `{"retentionMs":31536000000,"segmentMs":31536000000}`,
		`{"cleanupPolicy":"default"}`:                      `{"cleanupPolicy":null}`,
		`{"retentionMs":1.5}`:                              `invalid body: config.retentionMs: expected a whole number, found 1.5`,
		`{"retention":"1h","segment-age":"1m"}`:            `{"retentionMs":3600000,"segmentMs":60000}`,
		`{"retention":7}`:                                  `invalid body: config.retention needs a unit, as in "7d"; retentionMs takes milliseconds`,
		`{"message.timestamp.type":"LogAppendTime"}`:       `{"timestampType":"LogAppendTime"}`,
		`{"retentionMs":1,"retention_ms":2}`:               `invalid body: config.retentionMs is set twice`,
	} {
		var settings topicSettings
		if err := httpd.ReadJSON(nil, httptest.NewRequest("POST", "/", strings.NewReader("\ufeff"+config)), maxBody, &settings); err != nil {
			t.Fatal(err)
		}
		patch, err := settings.patch()
		if got, _ := json.Marshal(patch); err == nil && string(got) != want || err != nil && err.Error() != want {
			t.Errorf("%s: got %s, %v; want %s", config, got, err, want)
		}
	}
}
