package harness

import (
	"bytes"
	"cmp"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// Numbered is what a record says about itself: the n-th of its key, from 0 on.
type Numbered struct {
	Key string
	Seq int
}

// NumberedValue makes the value of a record that says so, of about size bytes.
func NumberedValue(key string, seq, size int) string { return ledgerValue(key, seq, size) }

// ParseNumbered reads a value of NumberedValue, JSON that begins with key and number.
func ParseNumbered(value []byte) (Numbered, error) {
	rest, ok := bytes.CutPrefix(value, []byte(`{"k":"`))
	key, rest, ok2 := bytes.Cut(rest, []byte(`","s":`))
	number, _, ok3 := bytes.Cut(rest, []byte(","))
	seq, err := strconv.Atoi(string(number))
	if !ok || !ok2 || !ok3 || err != nil {
		return Numbered{}, fmt.Errorf("%.80q is no record of this test", value)
	}
	return Numbered{string(key), seq}, nil
}

// Span holds consecutive records of one partition from one response.
type Span struct {
	Partition int
	First     int64
	Records   []Numbered
}

// End is the offset behind the last one.
func (s *Span) End() int64 { return s.First + int64(len(s.Records)) }

// Deliveries is what the members of one group were given of a topic, and what they committed. It knows what may never be
// (docs/internals/groups.md: at least once), whoever dies when:
//
//   - A record comes before one that lies below it in its partition has come: a position moved over records that nobody had.
//   - The first deliveries of a key's records are not 0, 1, 2, …: the producer lost or doubled one, or order was lost.
//   - A record comes again as another one, or is delivered again though a commit that covers it was confirmed before the poll
//     was sent, or from elsewhere than the end of an answer or the place of a commit.
//   - A record comes again though nothing happened that explains it.
//
// Safe for concurrent use.
type Deliveries struct {
	Group        string
	disturbances *Disturbances
	seed         maphash.Seed

	mu         sync.Mutex
	partitions []partitionDeliveries
	last       map[string]int // by key: the number of its last record
	total      int64          // first deliveries
	again      map[string]int // repeated deliveries, by what explains them
	odd        []unexplained  // those that nothing explains so far
	faults     []string
	hidden     int // faults that are too many to be listed
	gaps       int
	history    []string // the latest of what happened, to explain a fault
}

// Event notes what a member does, for the text of a fault.
func (d *Deliveries) Event(format string, args ...any) {
	text := time.Now().Format("15:04:05.000 ") + fmt.Sprintf(format, args...)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.event(text)
}

// event is Event under mu.
func (d *Deliveries) event(text string) {
	if len(d.history) == 4000 {
		d.history = slices.Delete(d.history, 0, 2000)
	}
	d.history = append(d.history, text)
}

// Latest are the last events, to explain a fault.
func (d *Deliveries) Latest() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.latest(-1)
}

// latest are the last events that do not tell of other partitions than p.
func (d *Deliveries) latest(p int) string {
	var list []string
	own := fmt.Sprintf(" %d@", p)
	for _, text := range slices.Backward(d.history) {
		if len(list) == 60 {
			break
		}
		if strings.Contains(text, own) || !strings.Contains(text, "@") {
			list = append(list, text)
		}
	}
	slices.Reverse(list)
	return strings.Join(list, "\n  ")
}

// unexplained is a repeated delivery that no disturbance explains which is known so far.
type unexplained struct {
	from, to time.Time // when a reason for it would have been
	records  int
	text     string
}

// judge looks again for what explains repeated deliveries, and makes faults of those that nothing does. The caller holds mu.
func (d *Deliveries) judge() {
	for _, u := range d.odd {
		why := d.disturbances.between(d.Group, u.from, u.to)
		if why == "" {
			why = "nothing"
			d.fault(u.to, "%s", u.text)
		}
		d.again[why] += u.records
	}
	d.odd = nil
}

// partitionDeliveries are those of one partition.
type partitionDeliveries struct {
	sums      []uint64           // of each record that came, by offset: all below len(sums) did
	times     []firstDelivery    // in the order of offsets
	confirmed int64              // all below was committed, for certain
	ends      map[int64]struct{} // where answers ended and what commits named: where a position may be
	owner     string             // who got the last span
}

// firstDelivery says that the records below end, and not below the end before it, came at a time.
type firstDelivery struct {
	end int64
	at  time.Time
}

// NewDeliveries is that of a group that begins at the start of all partitions.
func NewDeliveries(group string, partitions int, d *Disturbances) *Deliveries {
	ds := &Deliveries{
		Group: group, disturbances: d, seed: maphash.MakeSeed(), partitions: make([]partitionDeliveries, partitions),
		last: map[string]int{}, again: map[string]int{},
	}
	for p := range ds.partitions {
		ds.partitions[p].ends = map[int64]struct{}{0: {}}
	}
	return ds
}

// Confirmed are the offsets below which all is committed for certain, by partition. A poll that is sent after it must not
// bring anything from below.
func (d *Deliveries) Confirmed() []int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	at := make([]int64, len(d.partitions))
	for p := range at {
		at[p] = d.partitions[p].confirmed
	}
	return at
}

// Commits notes that a commit of everything below an offset is about to be sent.
func (d *Deliveries) Commits(partition int, offset int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.partitions[partition].ends[offset] = struct{}{}
}

// Committed notes that it was confirmed.
func (d *Deliveries) Committed(partition int, offset int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := &d.partitions[partition]
	p.confirmed = max(p.confirmed, offset)
}

// Take notes a span that a member has dealt with. confirmed is what Confirmed said before the poll was sent.
func (d *Deliveries) Take(member string, confirmed []int64, s *Span) {
	now := time.Now()
	d.mu.Lock()
	defer d.mu.Unlock()
	p := &d.partitions[s.Partition]
	next := int64(len(p.sums))
	if s.First > next {
		d.fault(now, "%s got %d@%d to %d, and nobody had %d to %d\n  %s", member, s.Partition, s.First, s.End()-1, next, s.First-1, d.latest(s.Partition))
		d.gaps++
		p.sums = append(p.sums, make([]uint64, s.First-next)...) // go on behind it: one fault is enough
		p.times = append(p.times, firstDelivery{s.First, now})
		next = s.First
	}
	d.event(now.Format("15:04:05.000 ") + fmt.Sprintf("%s has %d@%d to %d", member, s.Partition, s.First, s.End()-1))
	if s.First < next {
		d.repeated(now, member, confirmed[s.Partition], s)
	}
	for i, r := range s.Records {
		offset := s.First + int64(i)
		sum := maphash.Comparable(d.seed, r)
		if offset < next {
			if p.sums[offset] != sum && p.sums[offset] != 0 {
				d.fault(now, "%s got %s#%d at %d@%d, where another record came before", member, r.Key, r.Seq, s.Partition, offset)
			}
			continue
		}
		p.sums = append(p.sums, sum)
		d.total++
		before, ok := d.last[r.Key]
		if !ok {
			before = -1
		}
		if r.Seq != before+1 && d.gaps == 0 {
			d.fault(now, "%s got %s#%d at %d@%d, and the record of the key before that was #%d", member, r.Key, r.Seq, s.Partition, offset, before)
		}
		d.last[r.Key] = r.Seq
	}
	if end := s.End(); end > next {
		p.times = append(p.times, firstDelivery{end, now})
	}
	p.ends[s.End()] = struct{}{}
	p.owner = member
}

// repeated judges a span of which records came before. The caller holds mu.
func (d *Deliveries) repeated(now time.Time, member string, confirmed int64, s *Span) {
	p := &d.partitions[s.Partition]
	if s.First < confirmed {
		d.fault(now, "%s got %d@%d again, though a commit up to %d was confirmed before it asked", member, s.Partition, s.First, confirmed)
	}
	if _, ok := p.ends[s.First]; !ok {
		d.fault(now, "%s got %d@%d again, where no answer ended and no commit was", member, s.Partition, s.First)
	}
	i, _ := slices.BinarySearchFunc(p.times, s.First, func(f firstDelivery, offset int64) int {
		if f.end <= offset {
			return -1
		}
		return 1
	})
	first := p.times[i].at
	why := d.disturbances.between(d.Group, first.Add(-time.Second), now)
	n := min(len(s.Records), len(p.sums)-int(s.First))
	if why == "" && len(d.odd) < 1000 {
		d.odd = append(d.odd, unexplained{first.Add(-time.Second), now, n, fmt.Sprintf(
			"%s got %d@%d to %d again, %v after it came to somebody (the last one was %s), though nothing happened%s\n  %s", member, s.Partition, s.First, s.End()-1,
			now.Sub(first).Round(time.Millisecond), p.owner, d.disturbances.around(d.Group, now), d.latest(s.Partition))})
		return
	}
	d.again[cmp.Or(why, "nothing")] += n
}

// fault notes what may never be. The caller holds mu.
func (d *Deliveries) fault(at time.Time, format string, args ...any) {
	if len(d.faults) == 30 {
		d.hidden++
		return
	}
	d.faults = append(d.faults, at.Format("15:04:05.000 ")+fmt.Sprintf(format, args...))
}

// Total is how many records came at least once.
func (d *Deliveries) Total() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.total
}

// Again is how many deliveries were repeated.
func (d *Deliveries) Again() (n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.judge()
	for _, c := range d.again {
		n += c
	}
	return n
}

// Lacks names a partition that did not come up to its end, "" when there is none.
func (d *Deliveries) Lacks(ends []int64) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	for p, end := range ends {
		if have := int64(len(d.partitions[p].sums)); have < end {
			return fmt.Sprintf("group %s was given %d up to %d of %d; in all %d records", d.Group, p, have, end, d.total)
		}
	}
	return ""
}

// CheckPosition compares a committed position, as a broker tells it, with what was delivered. below says that every confirmed
// commit must be seen, as it must be when nothing goes on.
func (d *Deliveries) CheckPosition(who string, partition int, offset int64, below bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := &d.partitions[partition]
	if have := int64(len(p.sums)); offset > have {
		d.fault(time.Now(), "%s says that %d is committed up to %d, and %d were delivered\n  %s", who, partition, offset, have, d.latest(partition))
	}
	if below && offset < p.confirmed {
		d.fault(time.Now(), "%s says that %d is committed up to %d, and a commit up to %d was confirmed", who, partition, offset, p.confirmed)
	}
}

// Last maps each key to the number of its last record.
func (d *Deliveries) Last() map[string]int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return maps.Clone(d.last)
}

// Faults are what may never be. Repeated deliveries are judged by the disturbances that are known now.
func (d *Deliveries) Faults() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.judge()
	faults := slices.Clone(d.faults)
	if d.hidden > 0 {
		faults = append(faults, fmt.Sprintf("and %d more", d.hidden))
	}
	return faults
}

// String tells how much came, and how much again and why.
func (d *Deliveries) String() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.judge()
	var why []string
	n := 0
	for _, k := range slices.Sorted(maps.Keys(d.again)) {
		n += d.again[k]
		why = append(why, fmt.Sprintf("%d: %s", d.again[k], k))
	}
	return fmt.Sprintf("group %s: %d records, %d repeated deliveries (%s)", d.Group, d.total, n, strings.Join(why, ", "))
}
