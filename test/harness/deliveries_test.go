package harness

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// span makes records of key k whose numbers are their offsets.
func span(first int64, n int) *Span {
	s := &Span{First: first}
	for i := range n {
		s.Records = append(s.Records, Numbered{"k", int(first) + i})
	}
	return s
}

// A checker that finds nothing proves nothing: each thing that may never be, and what may.
func TestDeliveriesFindFaults(t *testing.T) {
	none := []int64{0}
	for _, c := range []struct {
		name string
		do   func(d *Deliveries, w *Disturbances)
		want string // part of the only fault; empty: none
	}{
		{"in a row", func(d *Deliveries, _ *Disturbances) {
			d.Take("a", none, span(0, 3))
			d.Take("b", none, span(3, 2))
			d.CheckPosition("broker", 0, 5, true)
		}, ""},
		{"a gap", func(d *Deliveries, _ *Disturbances) {
			d.Take("a", none, span(0, 3))
			d.Take("b", none, span(4, 2))
		}, "b got 0@4 to 5, and nobody had 3 to 3"},
		{"committed and not delivered", func(d *Deliveries, _ *Disturbances) {
			d.Take("a", none, span(0, 3))
			d.CheckPosition("broker", 0, 4, false)
		}, "committed up to 4, and 3 were delivered"},
		{"again without a reason", func(d *Deliveries, _ *Disturbances) {
			d.Take("a", none, span(0, 3))
			d.Take("b", none, span(0, 3))
		}, "though nothing happened"},
		{"again for what happened to another group", func(d *Deliveries, w *Disturbances) {
			d.Take("a", none, span(0, 3))
			w.Note("other", "crash", 0, time.Second)
			time.Sleep(2 * time.Second)
			d.Take("b", none, span(0, 3))
		}, "though nothing happened"},
		{"again for what was over before", func(d *Deliveries, w *Disturbances) {
			w.Begin("", "kill")(time.Second)
			time.Sleep(3 * time.Second)
			d.Take("a", none, span(0, 3))
			time.Sleep(time.Second)
			d.Take("b", none, span(0, 3))
		}, "though nothing happened"},
		{"again after a crash", func(d *Deliveries, w *Disturbances) {
			d.Take("a", none, span(0, 3))
			w.Note("g", "crash", 0, time.Second)
			time.Sleep(2 * time.Second)
			d.Take("b", none, span(0, 3))
			d.Take("b", none, span(3, 1))
		}, ""},
		{"again from the middle of an answer", func(d *Deliveries, w *Disturbances) {
			d.Take("a", none, span(0, 3))
			w.Note("g", "crash", 0, time.Second)
			time.Sleep(2 * time.Second)
			d.Take("b", none, span(1, 3))
		}, "where no answer ended"},
		{"again from the place of a commit", func(d *Deliveries, w *Disturbances) {
			d.Take("a", none, span(0, 3))
			d.Commits(0, 1)
			w.Note("g", "crash", 0, time.Second)
			time.Sleep(2 * time.Second)
			d.Take("b", none, span(1, 3))
		}, ""},
		{"below a confirmed commit", func(d *Deliveries, w *Disturbances) {
			d.Take("a", none, span(0, 3))
			d.Committed(0, 3)
			w.Note("g", "crash", 0, time.Second)
			time.Sleep(2 * time.Second)
			d.Take("b", d.Confirmed(), span(0, 3))
		}, "though a commit up to 3 was confirmed"},
		{"a confirmed commit is gone", func(d *Deliveries, _ *Disturbances) {
			d.Take("a", none, span(0, 3))
			d.Committed(0, 3)
			d.CheckPosition("broker", 0, 2, true)
		}, "a commit up to 3 was confirmed"},
		{"another record at its place", func(d *Deliveries, w *Disturbances) {
			d.Take("a", none, span(0, 1))
			w.Note("g", "crash", 0, time.Second)
			time.Sleep(2 * time.Second)
			d.Take("b", none, &Span{First: 0, Records: []Numbered{{"k", 7}}})
		}, "where another record came before"},
		{"a record of the key was lost", func(d *Deliveries, _ *Disturbances) {
			d.Take("a", none, &Span{First: 0, Records: []Numbered{{"k", 0}, {"k", 2}}})
		}, "before that was #0"},
		{"a record was stored twice", func(d *Deliveries, _ *Disturbances) {
			d.Take("a", none, &Span{First: 0, Records: []Numbered{{"k", 0}, {"k", 0}}})
		}, "before that was #0"},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := &Disturbances{}
				d := NewDeliveries("g", 1, w)
				c.do(d, w)
				faults := d.Faults()
				switch {
				case c.want == "" && len(faults) > 0:
					t.Error(faults)
				case c.want != "" && (len(faults) != 1 || !strings.Contains(faults[0], c.want)):
					t.Errorf("%q, want one with %q", faults, c.want)
				}
			})
		})
	}
}

func TestParseNumbered(t *testing.T) {
	got, err := ParseNumbered([]byte(NumberedValue("key-1", 42, 80)))
	if want := (Numbered{"key-1", 42}); err != nil || got != want {
		t.Errorf("%v, %v; want %v", got, err, want)
	}
	for _, bad := range []string{"", "{}", `{"k":"a"}`, `{"k":"a","s":x,"n":1}`} {
		if _, err := ParseNumbered([]byte(bad)); err == nil {
			t.Errorf("%q is taken for a record", bad)
		}
	}
}
