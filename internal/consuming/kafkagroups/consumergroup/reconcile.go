package consumergroup

import (
	"slices"
	"time"
)

// report returns whether a member's client says that it owns a partition.
type report func(grant) bool

func ownsNothing(grant) bool { return false }

// mayOwn reports whether the client may still own one of the partitions. A nil report says nothing.
func (owns report) mayOwn(grants Grants) bool {
	return len(grants) > 0 && (owns == nil || slices.ContainsFunc(grants, owns))
}

// reconcile moves a member toward its target as far as its report permits (K7).
func (g *Group) reconcile(now time.Time, mb *Member, owns report) {
	if g.plan(); owns.mayOwn(mb.Revoking) || g.isReconciled(mb) {
		return
	}
	released := len(mb.Revoking) > 0
	g.release(mb)

	if kept, lost := mb.Assigned.split(mb.target); len(lost) > 0 {
		mb.Assigned, mb.Revoking, mb.confirmed = kept, lost, false
		g.markChanged(mb)
		if owns.mayOwn(lost) {
			g.setDeadline(now, mb)
			// Every release changes the epoch, which fences commits (K8), so the group stays ahead.
			// A grant that left the epoch unchanged needs a new one too: otherwise a delayed heartbeat
			// from before the grant would look like a revocation.
			if released || mb.ReportEpoch > mb.Epoch {
				if g.setEpoch(mb, mb.Epoch+1); mb.Epoch == g.epoch {
					g.raiseEpoch()
				}
			}
			return
		}
		g.release(mb)
	}

	reportEpoch := mb.Epoch + 1
	g.setEpoch(mb, g.epoch)
	var gained Grants
	for _, gr := range mb.target {
		if g.owners[gr.partition] == nil {
			gr.epoch, g.owners[gr.partition] = mb.Epoch, mb
			gained = append(gained, gr)
		}
	}
	if len(gained) > 0 {
		mb.Assigned, mb.confirmed = slices.Concat(mb.Assigned, gained).sorted(), false
		if g.markChanged(mb); mb.Classic == nil {
			mb.ReportEpoch = max(mb.Epoch, reportEpoch)
		}
	}
}

// isReconciled reports whether the member has exactly its target, which must be planned.
func (g *Group) isReconciled(mb *Member) bool {
	return mb.Epoch == g.epoch && len(mb.Assigned) == len(mb.target)
}

// release frees the partitions that the member was asked to revoke.
func (g *Group) release(mb *Member) {
	if len(mb.Revoking) > 0 {
		g.free(mb.Revoking)
		g.markChanged(mb)
	}
	mb.Revoking, mb.deadline, mb.askReport = nil, time.Time{}, false
}

func (g *Group) setEpoch(mb *Member, epoch int32) {
	if epoch != mb.Epoch {
		mb.PreviousEpoch, mb.Epoch = mb.Epoch, epoch
		g.markChanged(mb)
	}
}
