package ledger

// stateAfterReset returns the state in which the queue starts over at d.Start (Q8).
//
// It keeps the marks of canceled jobs, so that the scan passes over them. That includes those before
// d.Start, which a later seek may reach.
func (t *jobTable) stateAfterReset(d *Definition) *State {
	s := &State{Next: d.Start, OutcomesFrom: new(d.Start)}
	for _, m := range t.outcomes.marks {
		if m.kind == markCanceled {
			s.Marks = append(s.Marks, m.stored())
		}
	}
	if d.Ordering != t.Ordering {
		s.totals = t.outcomes.totals
		t.addRetried(s)
	}
	return s
}

// addRetried adds the jobs below s.Next to s, outside key order. The coordinator has found the queue empty
// up to there and has paused it, but an operator may have retried a finished job since.
func (t *jobTable) addRetried(s *State) {
	add := func(it item) {
		if it.offset < s.Next && it.isIdle() {
			s.addEntry(it.offset, fields{State: it.State, Since: it.Since, Due: it.Due, Nacked: true})
		}
	}
	for _, e := range t.entries.sorted() {
		add(item{e.offset, e.fields})
	}
	for _, b := range t.entries.parked.blocks {
		for _, it := range b.items() {
			add(it)
		}
	}
}
