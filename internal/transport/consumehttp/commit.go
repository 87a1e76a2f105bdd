package consumehttp

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

func (a *API) handleCommit(w http.ResponseWriter, r *http.Request, q url.Values) error {
	body, release, err := httpd.ReadBody(w, r, maxBodyBytes)
	if err != nil {
		return err
	}
	defer release()
	req := core.CommitRequest{Consumer: consumerOf(r, q)}
	if len(body) > 0 {
		var ack string
		if req.Part, ack, err = parseCommit(body); err != nil {
			// An unknown consumer takes precedence, because that error makes clients register again.
			_, unknown := a.cfg.Groups.Heartbeat(r.Context(), httpd.CallerOf(r), req.Consumer)
			return cmp.Or(unknown, err)
		}
		setOption(w, q, "ack", ack)
	}
	if req.Ack, err = parseAck(q); err != nil {
		return err
	}
	err = cmp.Or(checkAckID(r, req.Ack.ID), checkExclusive(&req))
	if err != nil {
		return err
	}
	rejected, err := a.cfg.Offsets.Commit(r.Context(), a.callerOf(r), req)
	if err != nil {
		return err
	}
	if !isFromPeer(r) && !fitsHeaders(rejected) {
		rejectPartitions(w, rejected)
		return nil
	}
	for _, name := range rejected {
		w.Header().Add(rejectedHeader, name)
	}
	w.Header().Set("Retry-After", "1")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// Limits of the rejectedHeader lines of a response. Python's http.client accepts 100 headers, and
// nginx 4 KiB of them.
const (
	maxRejectedLines = 80
	maxRejectedBytes = 3 << 10
)

func fitsHeaders(rejected []string) bool {
	size := 0
	for _, name := range rejected {
		size += len(rejectedHeader+": \r\n") + len(name)
	}
	return len(rejected) <= maxRejectedLines && size <= maxRejectedBytes
}

// rejectPartitions lists rejected partitions in the body. The status cannot be a success, because a
// client that reads only the headers would take the missing partitions for committed.
func rejectPartitions(w http.ResponseWriter, rejected []string) {
	w.Header().Set(httpd.ReasonHeader, "partitions-refused")
	w.Header().Set(rejectedHeader, rejected[0])
	detail := fmt.Sprintf("the records of %d partitions were revoked and will be redelivered; other partitions are not affected", len(rejected))
	httpd.RefuseWith(w, http.StatusConflict, detail, map[string]any{"refused": rejected})
}

// checkExclusive validates a request that releases or checks records instead of committing them.
func checkExclusive(r *core.CommitRequest) error {
	releases := len(r.Part.Release) > 0
	if !releases && !r.Part.Check {
		return nil
	}
	commits := len(r.Part.Offsets)+len(r.Part.Records) > 0
	doesBoth := releases && r.Part.Check
	if commits || doesBoth || r.Ack.Kind != core.AckID {
		return core.Invalid("commit: release and check each require a poll id as ack, and exclude the other fields")
	}
	return nil
}

// parseCommit parses the body of a commit. Only a body with nothing but ack stands for the whole
// response: a client that lists no positions has processed no records.
func parseCommit(body []byte) (part core.PartialCommit, ack string, err error) {
	var whole struct {
		Ack string `json:"ack"`
	}
	if httpd.DecodeJSON(body, &whole) == nil && whole.Ack != "" {
		return part, whole.Ack, nil
	}
	var partial struct {
		Ack     string                 `json:"ack"`
		Offsets []core.PartitionOffset `json:"positions"`
		Records []core.PartitionOffset `json:"records"`
		Release []core.PartitionOffset `json:"release"`
		Check   bool                   `json:"check"`
	}
	if err := httpd.DecodeJSON(body, &partial); err != nil {
		return part, "", fmt.Errorf(`commit: %w; expected {"positions":[{"topic":"t","partition":0,"offset":1}]}`, err)
	}
	part = core.PartialCommit{Offsets: partial.Offsets, Records: partial.Records, Release: partial.Release, Check: partial.Check}
	if part.IsWhole() {
		return part, "", fmt.Errorf("%w commit: the body names no positions", topology.ErrInvalid)
	}
	return part, partial.Ack, nil
}
