package records

import (
	"testing"
	"time"
)

func TestPollsStaySmallBehindASlowPipe(t *testing.T) {
	const pipeRecords = 640 // of 100 bytes
	var pace outputPace
	for pace.quick < pipeRecords {
		pace.observe(pace.limit(), 0)
	}
	if n := pace.limit(); n < 10 || n > pipeRecords/10 {
		t.Errorf("the poll that finds the pipe full takes %d records", n)
	}
	pace.observe(pace.limit(), time.Second)
	if n := pace.limit(); n != 1 {
		t.Errorf("the next poll takes %d records, want 1", n)
	}
}
