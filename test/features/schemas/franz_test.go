//go:build integration || cluster || ecosystem || kafka

package schemas

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/avro"
	"github.com/twmb/franz-go/pkg/sr"
	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

func TestFranzGo(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	c := connect(t, b.URL)
	t.Run("serde", func(t *testing.T) { testSerde(t, b, c) })
	t.Run("client", func(t *testing.T) { testClient(t, c) })
	t.Run("compatibility group", func(t *testing.T) { testCompatibilityGroup(t, b, c) })
	t.Run("configured contracts", func(t *testing.T) { testConfiguredContracts(t, b, c) })
	t.Run("aliases", func(t *testing.T) { testAliases(t, b, c) })
	t.Run("contexts", func(t *testing.T) { testContexts(t, b, c) })
	t.Run("ids in several contexts", func(t *testing.T) { testSharedIDs(t, b, c) })
	t.Run("URL without /registry", func(t *testing.T) {
		wrong, err := sr.NewClient(sr.URLs(b.URL), sr.HTTPClient(httpClient))
		check(t, err)
		_, err = wrong.CreateSchema(t.Context(), "s", order())
		if wantCode(t, err, 404); !strings.Contains(err.Error(), "the schema registry is at /registry") {
			t.Errorf("the error names no cause: %v", err)
		}
	})
	t.Run("concurrent registrations", func(t *testing.T) {
		var g errgroup.Group
		ids := make([]int, 16)
		for i := range ids {
			g.Go(func() (err error) {
				ids[i], err = c.RegisterSchema(t.Context(), "race", order(optional(i%8)), -1, -1)
				return err
			})
		}
		check(t, g.Wait())
		versions, err := c.SubjectVersions(t.Context(), "race")
		if !slices.Equal(ids[:8], ids[8:]) || len(slices.Compact(slices.Sorted(slices.Values(ids)))) != 8 || len(versions) != 8 {
			t.Errorf("8 schemas, each sent twice, got the ids %v and versions %v: %v", ids, versions, err)
		}
	})
}

func testSerde(t *testing.T, b *nodetest.Broker, c *sr.Client) {
	type record struct {
		ID int64 `json:"id" avro:"id"`
	}
	const large = 1<<53 + 1
	codec, err := avro.Parse(order().Schema)
	check(t, err)
	for _, f := range []struct {
		topic  string
		schema sr.Schema
		json   string
		value  any
		opts   []sr.EncodingOpt
		id     func(any) int64
	}{
		{"avro", order(), `{"id":9007199254740993}`, &record{large}, []sr.EncodingOpt{
			sr.EncodeFn(func(v any) ([]byte, error) { return codec.Encode(v) }),
			sr.DecodeFn(func(b []byte, v any) error { _, err := codec.Decode(b, v); return err }),
			sr.GenerateFn(func() any { return new(record) }),
		}, func(v any) int64 { return v.(*record).ID }},
		{"json", sr.Schema{Type: sr.TypeJSON, Schema: `{"type":"object","properties":{"id":{"type":"integer"}}}`}, `{"id":9007199254740993}`, &record{large}, []sr.EncodingOpt{
			sr.EncodeFn(json.Marshal), sr.DecodeFn(json.Unmarshal), sr.GenerateFn(func() any { return new(record) }),
		}, func(v any) int64 { return v.(*record).ID }},
		{"protobuf", sr.Schema{Type: sr.TypeProtobuf, Schema: `syntax = "proto3"; message Order { int64 id = 1; }`}, `{"id":9007199254740993}`, wrapperspb.Int64(large), []sr.EncodingOpt{
			sr.Index(0), sr.EncodeFn(func(v any) ([]byte, error) { return proto.Marshal(v.(proto.Message)) }),
			sr.DecodeFn(func(b []byte, v any) error { return proto.Unmarshal(b, v.(proto.Message)) }),
			sr.GenerateFn(func() any { return new(wrapperspb.Int64Value) }),
		}, func(v any) int64 { return v.(*wrapperspb.Int64Value).Value }},
	} {
		registered, err := c.CreateSchema(t.Context(), f.topic+"-value", f.schema)
		check(t, err)
		var serde sr.Serde
		serde.Register(registered.ID, f.value, f.opts...)
		b.Create(f.topic, 1)
		b.Add(f.topic, 0, client.Record{Value: serde.MustEncode(f.value)})
		wantDecoded(t, b.URL, f.topic, registered.ID, f.json)

		b.Do("POST /v1/topic/"+f.topic+"/messages?schema=latest", f.json, nil)
		if got, err := serde.DecodeNew(b.Stored(f.topic, 0)[1].Value); err != nil || f.id(got) != large {
			t.Errorf("%s: decoded %v: %v", f.topic, got, err)
		}
	}
}

func testClient(t *testing.T, c *sr.Client) {
	ctx := t.Context()
	const subject = "shop/orders 100%"
	first, err := c.CreateSchema(ctx, subject, order())
	check(t, err)
	second, err := c.CreateSchema(ctx, subject, order(`{"name":"n","type":"int","default":0}`))
	check(t, err)
	if found, err := c.LookupSchema(ctx, subject, order()); err != nil || found.ID != first.ID || found.Subject != subject || second.Version != 2 {
		t.Errorf("found %+v after %+v: %v", found, second, err)
	}

	// Removing a default is compatible with the second version, but not with the first.
	third := order(`{"name":"n","type":"int"}`)
	for level, want := range map[sr.CompatibilityLevel]bool{
		sr.CompatNone: true, sr.CompatBackward: true, sr.CompatFull: true, sr.CompatForwardTransitive: true,
		sr.CompatBackwardTransitive: false, sr.CompatFullTransitive: false,
	} {
		check(t, c.SetCompatibility(ctx, sr.SetCompatibility{Level: level}, subject)[0].Err)
		if got := c.Compatibility(ctx, subject)[0]; got.Level != level {
			t.Errorf("set %v, got %+v", level, got)
		}
		if got, err := c.CheckCompatibility(ctx, subject, -2, third); err != nil || got.Is != want || got.Is != (len(got.Messages) == 0) {
			t.Errorf("%v: %+v: %v", level, got, err)
		}
	}
	check(t, c.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatForward}, subject)[0].Err)
	_, err = c.CreateSchema(ctx, subject, sr.Schema{Schema: `{"type":"record","name":"Order","fields":[]}`})
	wantCode(t, err, 409)
	check(t, c.ResetCompatibility(ctx, subject)[0].Err)

	referrer, err := c.CreateSchema(ctx, "batch", sr.Schema{
		Schema: `{"type":"array","items":"Order"}`, References: []sr.SchemaReference{{Name: "Order", Subject: subject, Version: -1}},
	})
	check(t, err)
	if got, err := c.SchemaReferences(ctx, subject, 2); err != nil || len(got) != 1 || got[0].ID != referrer.ID {
		t.Errorf("referrers %+v: %v", got, err)
	}
	_, err = c.DeleteSubject(ctx, subject, sr.SoftDelete)
	wantCode(t, err, sr.ErrReferenceExists.Code)
	for _, name := range []string{"batch", subject} {
		for _, how := range []sr.DeleteHow{sr.SoftDelete, sr.HardDelete} {
			_, err = c.DeleteSubject(ctx, name, how)
			check(t, err)
		}
	}
	_, err = c.SchemaByID(ctx, second.ID)
	wantCode(t, err, sr.ErrSchemaNotFound.Code)

	check(t, c.SetMode(ctx, sr.ModeImport, "old")[0].Err)
	if got, err := c.CreateSchemaWithIDAndVersion(ctx, "old", third, 500, 4); err != nil || got.ID != 500 || got.Version != 4 {
		t.Errorf("imported %+v: %v", got, err)
	}
	check(t, c.ResetMode(ctx, "old")[0].Err)
}
