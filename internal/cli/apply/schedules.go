package apply

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/cli/yamlfile"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordjson"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/schedules/timing"
)

type schedule struct {
	entry
	core.ScheduleDefinition
	paused *bool // nil leaves a pause as it is
}

func (cfg *config) parseSchedule(m *yamlfile.Mapping) {
	name := m.Required("name")
	m.Check("name", topology.CheckName("schedule name", name))
	s := schedule{entry: cfg.define(m, kindSchedule, name)}
	s.Topic = m.Required("topic")
	m.Check("topic", topology.CheckTopicName(s.Topic, false))

	written := core.ScheduleTiming{Every: yamlfile.Parsed(m, "every", parseInterval)}
	if !m.AcceptEmptyText("cron", "none") {
		written.Cron = m.Text("cron")
	}
	if !m.AcceptEmptyText("timeZone", "UTC") {
		written.TimeZone = m.Text("timeZone")
	}
	var err error
	s.ScheduleTiming, err = timing.Normalize(written, time.Now())
	m.Check("", err)

	parseRecord(m, &s.ScheduleDefinition)
	s.SkipIfUnfinished = m.Bool("skipIfUnfinished")
	if m.Has("paused") {
		s.paused = new(m.Bool("paused"))
	}
	cfg.schedules = append(cfg.schedules, s)
}

func parseInterval(text string) (topology.Duration, error) {
	d, err := units.ParseDuration(units.Abbreviate(text))
	return topology.Duration(d), err
}

func (p *planner) planSchedule(ctx context.Context, s schedule) error {
	if _, err := p.requireTopic(ctx, s.Topic); err != nil {
		return err
	}
	var current topology.Schedule
	_, err := p.client.Call(ctx, http.MethodGet, apiclient.SchedulePath(s.Name), nil, &current)
	var c change
	switch {
	case isNotFound(err):
		c = creation(s.object)
	case err != nil:
		return err
	case current.Redacted:
		return errors.New("comparing its record needs read on the topic " + current.Topic)
	default:
		c = update(s.object, s.compare(current)...)
	}
	p.add(c, func(ctx context.Context) error {
		_, _, err := p.client.PutSchedule(ctx, s.Name, s.request(), apiclient.SchemaChoice{})
		return err
	})
	return nil
}

func (s schedule) request() apiclient.NewSchedule {
	r := apiclient.NewSchedule{
		Topic: s.Topic, Cron: s.Cron, TimeZone: s.TimeZone, Paused: s.paused, SkipIfUnfinished: s.SkipIfUnfinished,
		Key:   recordjson.AppendBytes(nil, s.Key),
		Value: recordjson.AppendBase64(nil, s.Value), // the exact bytes
	}
	if s.Every != 0 {
		r.Every = s.Every.String()
	}
	pairs := [][2]string{}
	for _, h := range s.Headers {
		pairs = append(pairs, [2]string{h.Name, string(h.Value)})
	}
	r.Headers, _ = json.Marshal(pairs) // strings always encode
	return r
}

// compare names the parts of the record that differ, but omits their content, which may be confidential.
func (s schedule) compare(current topology.Schedule) (details differences) {
	details.compare("topic", current.Topic, s.Topic)
	currentTiming := core.ScheduleTiming{Every: current.Every, Cron: current.Cron, TimeZone: current.TimeZone}
	details.compare("timing", formatTiming(currentTiming), formatTiming(s.ScheduleTiming))
	details.compare("skipIfUnfinished", current.SkipIfUnfinished, s.SkipIfUnfinished)
	details.compare("paused", current.Paused, *cmp.Or(s.paused, &current.Paused))

	wanted := s.request()
	value, isText := recordjson.AppendValue(nil, s.Value, true) // as the broker would present it
	if !sameJSON(current.Key, wanted.Key) {
		details = append(details, "key")
	}
	if !sameJSON(current.Value, value) || current.Text != isText {
		details = append(details, "value")
	}
	if !sameJSON(current.Headers, wanted.Headers) {
		details = append(details, "headers")
	}
	return details
}

func formatTiming(t core.ScheduleTiming) string {
	if t.Cron == "" {
		return "every " + t.Every.String()
	}
	return fmt.Sprintf("%s (%s)", t.Cron, t.TimeZone)
}

// sameJSON ignores white space and escapes, which a response does not preserve, and the order of keys.
func sameJSON(a, b json.RawMessage) bool {
	canonical := func(text json.RawMessage) []byte {
		var value any
		decoder := json.NewDecoder(bytes.NewReader(text))
		decoder.UseNumber()
		_ = decoder.Decode(&value) // text is valid, or absent and then counts as null
		encoded, _ := json.Marshal(value)
		return encoded
	}
	return bytes.Equal(canonical(a), canonical(b))
}
