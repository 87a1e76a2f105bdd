package apiclient

import "regexp"

// outageCauses translates the links of an error chain, the most specific first. The chain arrives as
// text, from a broker of any release.
var outageCauses = []struct {
	link *regexp.Regexp
	why  string // may refer to the pattern's groups
}{
	{regexp.MustCompile(`broker (\d+) has withdrawn`), "the disk of broker $1 has stalled"},
	{regexp.MustCompile(`cannot reach a quorum|no range has a quorum|leader with a quorum|response from a quorum|no quorum has confirmed|majority of brokers`), "too few brokers can reach each other"},
	{regexp.MustCompile(`no other replica can supply them`), "no reachable broker can supply the records"},
	{regexp.MustCompile(`broker (\d+)([,)] is down| did not respond|: unavailable: peer is down)`), "broker $1 does not respond"},
	{regexp.MustCompile(`(?:forward to|response from) broker (\d+)`), "broker $1 does not respond"},
	{regexp.MustCompile(`reported by the range leader, broker (\d+)`), "its leader, broker $1, cannot store records on enough replicas"},
	{regexp.MustCompile(`does not lead the|no (reachable |live )?leader|leader not found|leader did not respond`), "a partition has no working leader"},
	{regexp.MustCompile(`coordinator.* (is not reachable|did not respond)`), "the broker that coordinates it does not respond"},
	{regexp.MustCompile(`context deadline exceeded|canceled before it completed`), "the cluster did not respond in time"},
}

// OutageCause rewords the text of an error that a broker's failure has caused as a clause, such as
// "broker 2 does not respond". It returns "" for other errors, and for those that already explain
// themselves. The result is only for people: the status says whether a change may have been applied.
func OutageCause(chain string) string {
	for _, cause := range outageCauses {
		if match := cause.link.FindStringSubmatchIndex(chain); match != nil {
			return string(cause.link.ExpandString(nil, cause.why, chain, match))
		}
	}
	return ""
}
