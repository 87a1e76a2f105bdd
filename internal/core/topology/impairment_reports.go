package topology

import "slices"

// MergeImpairments combines the views of the brokers that responded.
//
// A broker's report of itself wins. Its peers' reports count too, because a broker that has
// withdrawn does not respond, and one that loses packets sees all others as equally slow. Among
// them, the most severe cause wins.
func MergeImpairments(reports []BrokerStatus) map[Ordinal]Impairment {
	merged := map[Ordinal]Impairment{}
	for _, report := range reports {
		for broker, impairment := range report.ImpairedPeers {
			previous, seen := merged[broker]
			if !seen || impairment.isWorseThan(previous) {
				merged[broker] = impairment
			}
		}
	}
	for _, report := range reports {
		if report.Impaired != nil {
			merged[report.Ordinal] = *report.Impaired
		} else if merged[report.Ordinal].Cause == CauseDiskStalled {
			// Peers learn of a stall only from the broker itself, so their report is outdated.
			delete(merged, report.Ordinal)
		}
	}
	return merged
}

func (i Impairment) isWorseThan(other Impairment) bool {
	return slices.Index(ImpairmentCauses, i.Cause) < slices.Index(ImpairmentCauses, other.Cause)
}

// Advice tells an operator what to check.
func (i Impairment) Advice() string {
	switch i.Cause {
	case CauseDiskStalled:
		return "Check its volume and the kernel log. The broker resumes by itself when the disk responds."
	case CauseDiskSlow:
		return "Check its volume's latency and I/O limits. The broker leads again once it measures healthy."
	case CauseCPU:
		return "Check its CPU limit and the load on its host. The broker leads again once it measures healthy."
	case CauseNetwork:
		return "Check its host for packet loss, a wrong MTU, a blocked data port or an invalid certificate. The broker leads again once it measures healthy."
	}
	return "Check the broker's log."
}

// StallingAdvice is Advice for BrokerStatus.Stalling.
const StallingAdvice = "If this lasts, check its host, lower the load or add capacity."
