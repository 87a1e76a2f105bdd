//go:build integration

package client

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func (s *scene) blocked() []topology.BlockedRecord {
	var list topology.BlockedList
	s.broker.Do("GET /v1/groups/g/blocked", "", &list)
	return list.Records
}

func TestConsumeReportsBlockedRecords(t *testing.T) {
	withScene(t, 1, func(s *scene) {
		s.create("t", 3, 3)
		m := s.join(client.ConsumerConfig{Concurrency: 3}, func(_ context.Context, r *client.Record) error {
			switch {
			case isAt(r, 0, 1):
				panic("a bug")
			case isAt(r, 1, 1):
				time.Sleep(13 * time.Second)
			case isAt(r, 2, 1):
				return client.Postpone(time.Hour)
			}
			return nil
		})
		time.Sleep(12 * time.Second)
		list := s.blocked()
		if len(list) != 2 {
			t.Fatalf("the blocked records are %+v", list)
		}
		failing, slow := list[0], list[1]
		namesCause := failing.Error == "panic: a bug" && strings.HasPrefix(failing.Location, "consume_report_test.go:")
		if failing.Offset != 1 || failing.Attempts < 5 || failing.Host == "" || !namesCause {
			t.Errorf("the failing record is %+v", failing)
		}
		if slow.Partition != 1 || slow.Attempts != 1 || slow.Error != "" {
			t.Errorf("the slow record is %+v", slow)
		}

		s.broker.Do("POST /v1/groups/g/skip", `{"topic":"t","partition":0,"offset":1}`, nil)
		time.Sleep(4 * time.Second)
		if got, list := s.offsets("t", 0), s.blocked(); !slices.Equal(got, []int64{0, 2}) || len(list) > 0 {
			t.Errorf("after the skip, %v were handled, and %+v are blocked", got, list)
		}
		s.check(m.stop())
		s.wantCommitted(3, 0, 1)
	})
}

func TestConsumeWithoutOptionsReportsItsRecord(t *testing.T) {
	withScene(t, 1, func(s *scene) {
		s.create("t", 1, 3)
		s.join(client.ConsumerConfig{}, func(_ context.Context, r *client.Record) error {
			switch r.Offset {
			case 0:
				if r.Failures == 2 {
					return client.ErrDeadLetter
				}
				return errDatabase
			case 2:
				return errDatabase
			}
			return nil
		})
		time.Sleep(4 * time.Second)
		if list := s.blocked(); len(list) != 1 || list[0].Offset != 2 || list[0].Error != errDatabase.Error() {
			t.Errorf("the blocked records are %+v", list)
		}
		if attempts := s.deadLetters("skein-dlq-deliveries"); !slices.Equal(attempts, []string{"3"}) {
			t.Errorf("the dead letters have the deliveries %q", attempts)
		}

		s.broker.Do("POST /v1/groups/g/skip", `{"topic":"t","partition":0,"offset":2}`, nil)
		time.Sleep(5 * time.Second)
		if list := s.blocked(); len(list) > 0 {
			t.Errorf("after the skip, %+v are blocked", list)
		}
		s.wantCommitted(3, 0)
	})
}

type textError struct{ text string }

func (e *textError) Error() string { return e.text }

func TestConsumeReportsAnyError(t *testing.T) {
	for want, failure := range map[string]*textError{"<nil>": nil, "*client.textError": {}} {
		withScene(t, 1, func(s *scene) {
			s.create("t", 1, 1)
			s.join(client.ConsumerConfig{}, func(context.Context, *client.Record) error { return failure })
			time.Sleep(3 * time.Second)
			if list := s.blocked(); len(list) != 1 || list[0].Error != want {
				t.Errorf("the blocked records are %+v, want the error %s", list, want)
			}
		})
	}
}

func TestConsumerLogsWhatRetentionHasDeleted(t *testing.T) {
	withScene(t, 1, func(s *scene) {
		s.create("t", 1, 2)
		m := s.join(client.ConsumerConfig{Concurrency: 1}, taking(0))
		time.Sleep(time.Second)
		s.check(m.stop())

		s.produce("t", 1, 5, []byte("v"))
		s.broker.Do("PATCH /v1/topics/t", `{"config":{"retentionMs":"1s"}}`, nil)
		nodetest.AwaitWithin(t, 15*time.Minute, "the records expire", func() bool {
			time.Sleep(5 * time.Second)
			return s.broker.Count("t") == 0
		})
		s.join(client.ConsumerConfig{}, taking(0))
		time.Sleep(3 * time.Second)
		s.wantLog("level=WARN", "retention deleted records", "group=g", "t/0:2-7")
	})
}
