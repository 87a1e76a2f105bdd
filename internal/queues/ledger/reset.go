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
	return s
}
