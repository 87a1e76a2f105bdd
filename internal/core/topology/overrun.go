package topology

// Overrun is the range [From, To) of offsets that retention deleted before a group had committed them.
type Overrun struct {
	From Offset `json:"f"`
	To   Offset `json:"t"`
	At   int64  `json:"a,omitempty"` // when the group committed again, in Unix ms; 0 if it has not
}

// OverrunOf returns the overrun of a group whose committed offset is below the log start, and
// otherwise the earlier one. committedAgain is the time of a commit that replaces the offset, or 0.
func OverrunOf(committed, start Offset, committedAgain int64, earlier Overrun) Overrun {
	if committed < 0 || committed >= start {
		return earlier
	}
	return Overrun{From: committed, To: start, At: committedAgain}
}
