package timetable

// queue is a heap of schedules, ordered by when their next tick starts.
type queue []*entry

func (e *entry) dueAt() int64 {
	if e.Requested != 0 {
		return e.retryAt
	}
	return max(e.Next, e.retryAt)
}

func (q queue) Len() int { return len(q) }

// Less breaks ties by name, so that a seeded test is repeatable.
func (q queue) Less(i, j int) bool {
	if q[i].dueAt() != q[j].dueAt() {
		return q[i].dueAt() < q[j].dueAt()
	}
	return q[i].Name < q[j].Name
}

func (q queue) Swap(i, j int) {
	q[i], q[j] = q[j], q[i]
	q[i].index = i
	q[j].index = j
}

func (q *queue) Push(x any) {
	e := x.(*entry)
	e.index = len(*q)
	*q = append(*q, e)
}

func (q *queue) Pop() any {
	last := len(*q) - 1
	e := (*q)[last]
	(*q)[last] = nil
	*q = (*q)[:last]
	e.index = -1
	return e
}
