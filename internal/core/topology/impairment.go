package topology

// ImpairmentCause names the resource that keeps a running broker from working properly (O22).
type ImpairmentCause string

const (
	CauseDiskStalled ImpairmentCause = "disk-stalled" // a write or sync does not return
	CauseDiskSlow    ImpairmentCause = "disk-slow"    // syncs take far longer than on its peers
	CauseCPU         ImpairmentCause = "cpu"          // the process is throttled or keeps pausing
	CauseNetwork     ImpairmentCause = "network"      // its peer connections delay or lose packets
)

// ImpairmentCauses lists all causes, the most severe first.
var ImpairmentCauses = []ImpairmentCause{CauseDiskStalled, CauseCPU, CauseNetwork, CauseDiskSlow}

// Impairment describes why a broker is impaired.
type Impairment struct {
	Cause  ImpairmentCause `json:"cause"`
	Detail string          `json:"detail"` // the measurement, for operators
}
