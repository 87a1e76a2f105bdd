//go:build integration || cluster || ecosystem || kafka

package schemas

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/sr"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantCode(t *testing.T, err error, code int) {
	t.Helper()
	if e, ok := errors.AsType[*sr.ResponseError](err); !ok || e.ErrorCode != code {
		t.Errorf("got %#v, want code %d", err, code)
	}
}

var httpClient = &http.Client{Timeout: time.Minute}

func connect(t *testing.T, broker string, opts ...sr.ClientOpt) *sr.Client {
	t.Helper()
	c, err := sr.NewClient(append(opts, sr.URLs(broker+"/registry"), sr.HTTPClient(httpClient))...)
	check(t, err)
	return c
}

// order returns an Avro record with an id and more fields.
func order(fields ...string) sr.Schema {
	return sr.Schema{Schema: `{"type":"record","name":"Order","fields":[` + strings.Join(append([]string{`{"name":"id","type":"long"}`}, fields...), ",") + `]}`}
}

func optional(name any) string { return fmt.Sprintf(`{"name":"f%v","type":"int","default":0}`, name) }

// send returns the body of a response with the wanted status. url may have credentials.
func send(t *testing.T, want int, method, url, body string) string {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	check(t, err)
	req.Header.Set("Content-Type", "application/json")
	resp, err := httpClient.Do(req)
	check(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if check(t, err); resp.StatusCode != want {
		t.Fatalf("%s %s: %s: %s", method, req.URL.Path, resp.Status, text)
	}
	return string(text)
}

// wantDecoded requires that partition 0 starts with a value, as JSON.
func wantDecoded(t *testing.T, broker, topic string, id int, value string) {
	t.Helper()
	var page struct {
		Records []struct {
			Value    json.RawMessage
			SchemaID int
		}
	}
	body := send(t, 200, "GET", broker+"/v1/topic/"+topic+"/partitions/0/records?offset=0&decode=true", "")
	check(t, json.Unmarshal([]byte(body), &page))
	if len(page.Records) == 0 || string(page.Records[0].Value) != value || page.Records[0].SchemaID != id {
		t.Errorf("got %s, want %s with schema %d", body, value, id)
	}
}
