package diskspace

// Retention may be waiting for a job whose dead letter or transaction needs space. Such records have an
// allowance on a full disk: half of the reserve's free part, as long as half of the reserve file remains.
//
// It is counted, because a threshold of free space would allow nothing once another process has filled
// the disk. It returns as the reserve is restored.

// Depletion is how much of the allowance is gone. Brokers exchange these numbers.
type Depletion uint8

const (
	// Ample admits all writes that finish a job.
	Ample Depletion = iota
	// Low admits no further transactions, so that the decided ones and dead letters still fit.
	Low
	// Spent admits nothing.
	Spent
)

// Spend counts n bytes of records that were written to a full disk.
func (r *Reserve) Spend(n int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.spent += n
	r.publish()
}

// refund limits the spent allowance to what the reserve lacks.
func (r *Reserve) refund() {
	lacking := r.floor + r.hold - r.last.Free - r.held
	r.spent = min(r.spent, max(0, lacking))
}

func (r *Reserve) allowance() (bytes int64, _ Depletion) {
	unspent := r.floor/2 - r.spent
	spare := r.last.Usable() + r.held - r.hold/2
	bytes = min(unspent, spare)
	switch {
	case bytes <= 0:
		return 0, Spent
	case unspent < r.floor/4, spare < r.hold/4:
		return bytes, Low
	}
	return bytes, Ample
}
