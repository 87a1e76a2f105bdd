package ledger

import (
	"cmp"
	"slices"
)

// The next job is chosen by taking turns (Q3):
//
//  1. Each tenant has two lines of ready jobs. Fresh jobs stand in offset order, and returning jobs in
//     the order in which they fell due. The tenant alternates between its lines.
//  2. A tenant that may start a job waits in one of two rounds, according to the kind of that job. After
//     each start it goes to the back.
//  3. The queue alternates between the rounds.
//
// Without MaxPerKey all jobs have one tenant, so only step 1 matters. Whose turn it is, is not stored.
//
// One line in order of due time would be simpler, but a retry would wait for the whole backlog.

// kind separates the jobs that have never run from those that come back.
type kind uint8

const (
	fresh kind = iota
	returning
	kinds
)

// alternate returns the kind that follows last, given how many candidates each has.
func alternate(last kind, candidates [kinds]int) kind {
	other := returning - last
	if candidates[other] > 0 {
		return other
	}
	return last
}

// lineOrder sorts the line of each kind.
var lineOrder = [kinds]func(a, b *entry) int{fresh: byRank, returning: byDue}

func byRank(a, b *entry) int { return cmp.Compare(a.rank, b.rank) }

func byDue(a, b *entry) int {
	if a.Due != b.Due {
		return cmp.Compare(a.Due, b.Due)
	}
	return cmp.Or(cmp.Compare(a.Deliveries, b.Deliveries), byOffset(a, b))
}

// turns holds the ready entries, and chooses among them. It uses no clock and no other part of a queue.
type turns struct {
	limit    int // of the running jobs of a tenant; 0 for none
	tenants  map[uint64]*tenant
	uncapped tenant // has the jobs without a key, or all jobs if there is no limit
	rounds   [kinds]round
	last     kind // of the last job that started

	ready          int
	startable      int // of ready, how many the limit allows to start together
	startableFresh int // the same if only fresh jobs started
}

// tenantBytes is the estimated memory of a tenant.
const tenantBytes = 128

func (t *turns) bytes() int64 { return tenantBytes * int64(len(t.tenants)) }

// tenant is the ready and running jobs of one record key.
type tenant struct {
	id      uint64
	lines   [kinds][]*entry
	running int32
	last    kind

	round          *round // nil unless it may start a job
	previous, next *tenant
}

func (n *tenant) lengths() [kinds]int {
	return [kinds]int{len(n.lines[fresh]), len(n.lines[returning])}
}

func (n *tenant) ready() int { return len(n.lines[fresh]) + len(n.lines[returning]) }

// pick returns the next jobs in the order of their turns, up to want. It changes nothing, and the result
// is valid until the next change.
func (t *turns) pick(want int) []*entry {
	type visit struct {
		*tenant
		taken [kinds]int
	}
	// Each round continues with the tenants that have gone to its back during this call.
	front := [kinds]*tenant{t.rounds[fresh].first, t.rounds[returning].first}
	waiting := [kinds]int{t.rounds[fresh].length, t.rounds[returning].length}
	var back [kinds][]visit

	want = min(want, t.startable)
	if line := t.uncapped.lines[fresh]; len(line) == t.ready {
		return line[:want] // the usual case needs no copy
	}
	picked := make([]*entry, 0, want)
	for k := t.last; len(picked) < want; {
		k = alternate(k, waiting)
		waiting[k]--
		v := visit{tenant: front[k]}
		if v.tenant != nil {
			front[k] = v.next
		} else {
			v = back[k][0]
			back[k] = dropFirst(back[k])
		}
		picked = append(picked, v.lines[k][v.taken[k]])
		v.taken[k]++

		hasMore := v.taken[fresh]+v.taken[returning] < t.allowed(v.tenant, v.ready())
		if hasMore && len(picked) < want {
			left := v.lengths()
			left[fresh] -= v.taken[fresh]
			left[returning] -= v.taken[returning]
			next := alternate(k, left)
			back[next] = append(back[next], v)
			waiting[next]++
		}
	}
	return picked
}

// pass ends the turn of a ready entry. The caller then makes it a running one.
func (t *turns) pass(e *entry) {
	t.last = e.line
	e.tenant.last = e.line
	e.tenant.moveTo(nil)
}

// allowed returns how many of a tenant's jobs the limit allows to start.
func (t *turns) allowed(n *tenant, jobs int) int {
	if n == &t.uncapped {
		return jobs
	}
	return min(jobs, max(0, t.limit-int(n.running)))
}

// add takes an entry that is ready or running.
func (t *turns) add(e *entry) {
	if e.tenant == nil {
		e.tenant = t.tenantOf(e.Tenant)
	}
	n := e.tenant
	t.count(n, -1)
	if e.State == ready {
		n.lines[e.line] = joinLine(n.lines[e.line], e)
	} else {
		n.running++
	}
	t.count(n, 1)
	t.seat(n)
}

// remove undoes add. The caller then adds the entry again in its next state, or calls forget.
func (t *turns) remove(e *entry) {
	n := e.tenant
	t.count(n, -1)
	if e.State == ready {
		n.lines[e.line] = leaveLine(n.lines[e.line], e)
	} else {
		n.running--
	}
	t.count(n, 1)
}

// forget takes an entry that is neither ready nor running.
func (t *turns) forget(e *entry) {
	n := e.tenant
	if n == nil {
		return
	}
	e.tenant = nil
	t.seat(n)
	if n.running == 0 && n.ready() == 0 {
		delete(t.tenants, n.id)
	}
}

func (t *turns) tenantOf(id uint64) *tenant {
	if id == 0 || t.limit == 0 {
		return &t.uncapped
	}
	n := t.tenants[id]
	if n == nil {
		n = &tenant{id: id}
		t.tenants[id] = n
	}
	return n
}

// readyOf returns the number of a tenant's ready jobs.
func (t *turns) readyOf(id uint64) int {
	if n := t.tenants[id]; n != nil {
		return n.ready()
	}
	return 0
}

// count adds a tenant's jobs to the totals, or with the sign -1 subtracts them.
func (t *turns) count(n *tenant, sign int) {
	t.ready += sign * n.ready()
	t.startable += sign * t.allowed(n, n.ready())
	t.startableFresh += sign * t.allowed(n, len(n.lines[fresh]))
}

// seat puts a tenant in the round of its next job. It keeps its place if it is there already.
func (t *turns) seat(n *tenant) {
	var r *round
	if t.allowed(n, n.ready()) > 0 {
		r = &t.rounds[alternate(n.last, n.lengths())]
	}
	if r != n.round {
		n.moveTo(r)
	}
}

func joinLine(line []*entry, e *entry) []*entry {
	order := lineOrder[e.line]
	if len(line) == 0 || order(line[len(line)-1], e) < 0 {
		return append(line, e)
	}
	at, _ := slices.BinarySearchFunc(line, e, order)
	return slices.Insert(line, at, e)
}

func leaveLine(line []*entry, e *entry) []*entry {
	if line[0] == e {
		return dropFirst(line)
	}
	at, _ := slices.BinarySearchFunc(line, e, lineOrder[e.line])
	return slices.Delete(line, at, at+1)
}

// dropFirst removes the first element. A list that becomes empty keeps its memory for the next one.
func dropFirst[T any](list []T) []T {
	clear(list[:1])
	if len(list) == 1 {
		return list[:0]
	}
	return list[1:]
}

// round is a list of tenants. container/list would allocate for every turn.
type round struct {
	first, last *tenant
	length      int
}

// moveTo takes a tenant out of its round, and puts it at the back of r unless that is nil.
func (n *tenant) moveTo(r *round) {
	if old := n.round; old != nil {
		old.connect(n.previous, n.next)
		old.length--
	}
	n.round, n.previous, n.next = r, nil, nil
	if r != nil {
		r.connect(r.last, n)
		r.connect(n, nil)
		r.length++
	}
}

// connect makes b follow a. Nil stands for either end of the round.
func (r *round) connect(a, b *tenant) {
	if a == nil {
		r.first = b
	} else {
		a.next = b
	}
	if b == nil {
		r.last = a
	} else {
		b.previous = a
	}
}
