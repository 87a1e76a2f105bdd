package command

// LowerBound returns text, which shows a total. It marks a total that omits some of its parts.
func LowerBound(text string, total int64, isPartial bool) string {
	switch {
	case !isPartial:
		return text
	case total == 0:
		return "unknown"
	}
	return ">=" + text
}
