package ledger

import (
	"fmt"

	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	// minEntries is how many entries of each kind a queue may have even when the memory is full.
	minEntries = 16
	// maxShare is how many entries returning jobs may take, and so may looking ahead for tenants or successors.
	maxShare = topology.MaxQueueEntries * 2 / 5
)

// Limits that Plan and Status report.
const (
	LimitLeased  = "maxLeased"
	LimitEntries = "entries"
	LimitMemory  = "queue-memory"
)

// capacity charges a queue's memory to the broker's pools, and decides how far the queue may grow. It
// changes no job.
type capacity struct {
	m      *Machine
	jobs   *jobTable
	survey *survey

	charged      int64 // to Config.Memory
	parkedShare  share
	surveyShare  share
	outcomeShare share
}

// charges are the bytes that a queue holds of each pool.
type charges struct{ entries, parked, survey, outcomes int64 }

// bytes returns the memory of the active entries, with their tenants and successors, and of the stops.
func (c *capacity) bytes() int64 {
	s := &c.jobs.entries
	return s.bytes + s.turns.bytes() + s.stops.bytes() + c.jobs.chains.bytes
}

func (c *capacity) recharge() {
	c.charge(charges{c.bytes(), c.jobs.entries.parked.bytes(), c.survey.bytes(), c.jobs.outcomes.bytes()})
}

func (c *capacity) charge(held charges) {
	growth := held.entries - c.charged
	c.m.cfg.Memory.Charge(c.jobs.Creator, growth)
	c.m.bytes += growth
	c.charged = held.entries
	c.m.cfg.Parked.resize(c.jobs.Definition, &c.parkedShare, held.parked)
	c.m.cfg.Surveys.resize(c.jobs.Definition, &c.surveyShare, held.survey)
	c.m.cfg.Outcomes.resize(c.jobs.Definition, &c.outcomeShare, held.outcomes)
}

// inherit grants a loaded queue the memory that the previous leader gave it.
func (c *capacity) inherit() {
	c.parkedShare.granted = c.jobs.entries.parked.bytes()
	c.outcomeShare.granted = c.jobs.outcomes.bytes()
}

// room returns how many records may be examined, and if that is none, the limit. Any of them may have to
// be parked.
func (c *capacity) room() (int, string) {
	n, limit := c.entryRoom()
	if n == 0 {
		return n, limit
	}
	parkable := c.parkingRoom()
	if parkable == 0 {
		return 0, LimitMemory
	}
	return min(n, parkable), ""
}

// entryRoom returns how many entries may be added or unparked, and if that is none, the limit.
func (c *capacity) entryRoom() (int, string) {
	count := len(c.jobs.entries.active) - c.jobs.entries.waiting // parking bounds the waiting and the returning ones
	guaranteed := minEntries - count + c.jobs.entries.returned
	pool := c.m.cfg.Memory
	n := min(topology.MaxQueueEntries-count, MaxPage)
	switch {
	case n <= 0:
		return 0, LimitEntries
	case c.bytes() < pool.Limit()/4 && pool.Allows(c.jobs.Creator, int64(n)*entryBytes):
		return n, ""
	case guaranteed > 0:
		return guaranteed, ""
	}
	return 0, LimitMemory
}

// hasSpareMemory reports whether the queue may keep what it can do without: successors, and waiting
// entries that are not parked.
func (c *capacity) hasSpareMemory() bool {
	pool := c.m.cfg.Memory
	return c.m.bytes < pool.Limit()/16 && pool.Used() < pool.Limit()/2
}

// checkRoom returns an error if the queue cannot add an entry.
func (c *capacity) checkRoom() error {
	if n, limit := c.room(); n == 0 {
		return fmt.Errorf("%w: the queue has too many unsettled records (%s)", topology.ErrBusy, limit)
	}
	return nil
}

// parkingRoom returns how many more entries the queue may have to park.
func (c *capacity) parkingRoom() int { return c.m.cfg.Parked.room(c.jobs.Definition, c.parkedShare) }

// returnShare returns how many returning jobs may be active. The rest of the queue's capacity is left to
// fresh jobs.
func (c *capacity) returnShare() int {
	pool := c.m.cfg.Memory
	if !pool.Allows(c.jobs.Creator, MaxPage*entryBytes) {
		return minEntries
	}
	return max(minEntries, min(maxShare, int(pool.Limit()/8/entryBytes)))
}

// returnRoom returns how many more returning jobs may be active. It is negative if too many are.
func (c *capacity) returnRoom() int { return c.returnShare() - c.jobs.entries.returned }

// hasTooManyAhead reports whether too many returning jobs outlast their successors (Q17). They cannot be parked.
func (c *capacity) hasTooManyAhead() bool { return c.jobs.entries.returnsAhead > c.returnShare()/2 }

// hasEnoughReturns reports whether further returning jobs should wait for their turn in parked blocks.
// With MaxPerKey, any of them may belong to a tenant whose turn is next.
func (c *capacity) hasEnoughReturns() bool {
	fillsResponse := c.jobs.MaxPerKey == 0 && c.jobs.entries.returnedReady >= MaxPage
	return fillsResponse || c.returnRoom() <= 0
}

// displacesEarlierReturn reports whether e holds a scarce entry, while a job that fell due before it is
// still parked.
func (c *capacity) displacesEarlierReturn(e *entry) bool {
	return c.jobs.entries.parked.nextDueOf(returning) < e.Due && c.returnRoom() < MaxPage
}

// markRoom returns how many more marks the queue may add.
func (c *capacity) markRoom() int { return c.m.cfg.Outcomes.room(c.jobs.Definition, c.outcomeShare) }

func (c *capacity) surveyRoom() int {
	if c.survey.jobs >= maxSurveyed {
		return 0
	}
	c.recharge() // the survey may have started over
	return c.m.cfg.Surveys.room(c.jobs.Definition, c.surveyShare)
}

// shortage returns how many more fresh jobs should be ready before a response of want jobs is chosen.
// Every other turn is theirs, even if returning jobs could fill the response.
func (c *capacity) shortage(want int) int {
	if c.looksForTenants() || c.looksForSuccessors() {
		return MaxPage
	}
	t := &c.jobs.entries.turns
	return max(0, want-t.startable, (want+1)/2-t.startableFresh)
}

// looksForTenants reports whether the queue reads ahead of its receivers. A tenant gets no turn until the
// scan has found it. Once a page of jobs can start, the search uses only spare capacity.
func (c *capacity) looksForTenants() bool {
	if c.jobs.MaxPerKey == 0 {
		return false
	}
	t := &c.jobs.entries.turns
	if t.startableFresh < MaxPage {
		return true
	}
	return t.rounds[fresh].length < MaxPage && c.mayLookAhead()
}

// looksForSuccessors reports whether the queue reads ahead for the jobs that replace its ready ones (Q17).
func (c *capacity) looksForSuccessors() bool { return c.jobs.RunsLatest() && c.mayLookAhead() }

// mayLookAhead reports whether the queue has spare capacity for entries that no receiver needs yet.
func (c *capacity) mayLookAhead() bool {
	pool := c.m.cfg.Memory
	return c.jobs.entries.turns.ready < maxShare && c.jobs.entries.bytes < pool.Limit()/8 && pool.Used() < pool.Limit()*3/4
}
