//go:build integration

package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
)

func describeDecoded(r *client.Record) string {
	var decoded client.Decoded
	if r.Decoded != nil {
		decoded = *r.Decoded
	}
	return fmt.Sprintf("%q %q %d %d %v", r.Key, r.Value, decoded.KeySchemaID, decoded.SchemaID, decoded.Error != "")
}

func TestSchemas(t *testing.T) {
	withScene(t, 1, func(s *scene) {
		ctx := s.Context()
		s.create("t", 1, 0)
		const order = `{"type":"record","name":"Order","fields":[{"name":"id","type":"long"}]}`
		s.broker.Do("POST /registry/subjects/t-value/versions", fmt.Sprintf(`{"schema":%q}`, order), nil)
		s.broker.Do("POST /registry/subjects/t-key/versions", `{"schema":"\"long\""}`, nil)
		record := func(key, value string) client.Record {
			return client.Record{Topic: "t", Key: []byte(key), Value: []byte(value)}
		}

		_, err := s.client.SendJSON(ctx, client.Schemas{Value: "latest"}, record("a", `{"id":1}`), record("a", `{"id":"seven"}`))
		if !errors.Is(err, client.ErrInvalid) || !errors.Is(err, client.ErrNotWritten) || !strings.Contains(err.Error(), "id") {
			t.Errorf("a mismatch gave %v", err)
		}
		_, err = s.client.SendJSON(ctx, client.Schemas{Key: "latest"}, record("not JSON", "v"))
		if !errors.Is(err, client.ErrInvalid) {
			t.Errorf("a malformed key gave %v", err)
		}
		receipts, err := s.client.SendJSON(ctx, client.Schemas{Value: "latest"}, record("a", `{"id":7}`), record("\xff", `{"id":700}`))
		s.check(err)
		if len(receipts) != 2 || receipts[1].Offset != 1 {
			t.Errorf("the receipts are %+v", receipts)
		}
		_, err = s.client.TransactJSON(ctx, client.Schemas{Value: "t:latest", Key: "t:latest"}, record("5", `{"id":8}`))
		s.check(err)
		_, err = s.client.Enqueue(ctx, record("6", "plain"), client.EnqueueOptions{Schemas: client.Schemas{Key: "latest"}})
		s.check(err)
		s.broker.Add("t", 0, record("k", `"quoted"`), record("k", `{"$base64":"AA=="}`), record("k", "\xfe"), client.Record{}, record("k", "\x00\x00\x00\x00\x63x"))

		if stored := s.broker.Stored("t", 0)[0]; string(stored.Value) != "\x00\x00\x00\x00\x01\x0e" || stored.Decoded != nil {
			t.Errorf("the first record is stored as %q", stored.Value)
		}
		want := []string{
			`"a" "{\"id\":7}" 0 1 false`,
			`"\xff" "{\"id\":700}" 0 1 false`,
			`"5" "{\"id\":8}" 2 1 false`,
			`"6" "plain" 2 0 false`,
			`"k" "\"quoted\"" 0 0 false`,
			`"k" "{\"$base64\":\"AA==\"}" 0 0 false`,
			`"k" "\xfe" 0 0 false`,
			`"" "" 0 0 false`,
			`"k" "\x00\x00\x00\x00cx" 0 0 true`,
		}
		got := map[string][]string{}
		for r, err := range s.client.Read(ctx, "t", 0, client.FromEarliest().ToEnd().Decoded()) {
			s.check(err)
			got["Read"] = append(got["Read"], describeDecoded(r))
		}
		s.check(s.client.Work(ctx, client.WorkConfig{Queue: "q", Topic: "t", MaxJobs: len(want), Decode: true}, func(_ context.Context, job *client.Job) error {
			got["Work"] = append(got["Work"], describeDecoded(&job.Record))
			return nil
		}))
		m := s.join(client.ConsumerConfig{Concurrency: 1, Decode: true}, func(_ context.Context, r *client.Record) error {
			if r.Decoded != nil && r.Decoded.Error != "" && r.Failures < 2 { // it is fetched again each time
				return errors.New(r.Decoded.Error)
			}
			got["Consume"] = append(got["Consume"], describeDecoded(r))
			return nil
		})
		time.Sleep(3 * time.Second)
		s.check(m.stop())
		for _, call := range []string{"Read", "Work", "Consume"} {
			if !slices.Equal(got[call], want) {
				t.Errorf("%s got\n%s", call, strings.Join(got[call], "\n"))
			}
		}
		if lag := s.broker.Count("t") - s.broker.Committed("g", "t", 0); lag != 0 {
			t.Errorf("%d offsets are not committed", lag)
		}
	})
}
