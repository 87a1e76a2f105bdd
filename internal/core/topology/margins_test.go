package topology

import (
	"errors"
	"fmt"
	"math"
	"testing"
)

func TestMargins(t *testing.T) {
	m := Margins(nil).Add(3, 3).Add(10, 20).Add(20, 25).Add(30, 40)
	if fmt.Sprint(m) != "[[10 25] [30 40]]" || m.Check(40) != nil {
		t.Fatalf("margins %v", m)
	}
	isRecord := func(at Offset) bool { return at < 10 || at >= 25 && at < 30 || at >= 40 }
	for from := range Offset(45) {
		var want int64
		for to := range Offset(45) {
			if to > from && isRecord(to-1) {
				want++
			}
			if got := m.Count(from, to); got != want {
				t.Fatalf("Count(%d, %d) = %d, want %d", from, to, got, want)
			}
			if got := m.Shift(from, want); to > from && isRecord(to-1) && got != to {
				t.Fatalf("Shift(%d, %d) = %d, want %d", from, want, got, to)
			}
			if got := m.Shift(to, -want); to > from && isRecord(from) && got != from {
				t.Fatalf("Shift(%d, %d) = %d, want %d", to, -want, got, from)
			}
		}
		if next := m.Skip(from); !isRecord(next) || m.Count(from, next) != 0 {
			t.Errorf("Skip(%d) = %d", from, next)
		}
	}
	if m.Shift(15, 0) != 15 || m.Shift(5, math.MaxInt64) != math.MaxInt64 || m.Shift(45, math.MinInt64) >= 0 {
		t.Error("Shift is wrong for 0 or overflows")
	}
	if got := fmt.Sprint(m.Add(5, 50), m.Add(50, 51).Add(60, 61).Add(70, 71), m); got != "[[5 50]] [[30 40] [50 51] [60 61] [70 71]] [[10 25] [30 40]]" {
		t.Errorf("got %s", got)
	}
	for _, bad := range []Margins{{{-1, 2}}, {{2, 2}}, {{1, 5}, {4, 6}}, {{1, 41}}} {
		if err := bad.Check(40); !errors.Is(err, ErrInvalid) {
			t.Errorf("%v: %v", bad, err)
		}
	}
}

func TestAddMargins(t *testing.T) {
	topic := Topic{Partitions: 2}
	if topic.AddMargins([]Margins{{{7, 7}}, nil, {{1, 2}}}) || topic.Margins != nil {
		t.Errorf("an empty run and an unknown partition added %v", topic.Margins)
	}
	topic.AddMargins([]Margins{{{30, 40}}})
	before := topic
	added := []Margins{{{10, 20}, {25, 30}}, {{1, 2}}}
	if !topic.AddMargins(added) || topic.AddMargins(added) {
		t.Error("want a change, and none from a repetition")
	}
	if got := fmt.Sprint(*topic.Margins, *before.Margins); got != "[[[10 20] [25 40]] [[1 2]]] [[[30 40]] []]" {
		t.Errorf("the topic and its earlier copy have %s", got)
	}

	var many Margins
	for at := Offset(0); at < 200; at += 2 {
		many = append(many, [2]Offset{at, at + 1})
	}
	if err := many.Check(200); !errors.Is(err, ErrInvalid) {
		t.Errorf("%d runs: %v", len(many), err)
	}
	for partitions, want := range map[int]int{1: maxMargins, 1024: 8, 5000: minMargins} {
		topic := Topic{Partitions: partitions}
		topic.AddMargins([]Margins{many})
		if m := topic.MarginsOf(0); len(m) != want || m[want-1] != many[99] || m.Check(200) != nil || topic.AddMargins([]Margins{many[:1]}) {
			t.Errorf("%d partitions keep %v, want the newest %d", partitions, m, want)
		}
	}
}
