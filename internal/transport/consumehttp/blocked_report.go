package consumehttp

import (
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/skeinmq/skein/internal/base/requestjson"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

const (
	maxReportBytes = 256 << 10
	maxElapsedMS   = 10 * 365 * 24 * 60 * 60 * 1000 // keeps a time.Duration from overflowing
)

// reportedRecord is an item in the body of a heartbeat.
type reportedRecord struct {
	Topic     string              `json:"topic"`
	Partition *topology.Partition `json:"partition"`
	Offset    *topology.Offset    `json:"offset"`
	Records   int                 `json:"records"`
	Attempts  int                 `json:"attempts"`
	ElapsedMS float64             `json:"elapsedMs"`
	Error     string              `json:"error"`
	Location  string              `json:"location"`
}

func (r *reportedRecord) hasPosition() bool {
	return r.Partition != nil && r.Offset != nil && *r.Partition >= 0 && *r.Offset >= 0
}

// reportBlocked passes on the list in the body of a heartbeat, if it has one.
func (a *API) reportBlocked(w http.ResponseWriter, r *http.Request, consumer core.Consumer) error {
	if r.ContentLength == 0 {
		return nil
	}
	raw, release, err := httpd.ReadBody(w, r, maxReportBytes)
	if err != nil {
		return err
	}
	defer release()
	if len(raw) == 0 {
		return nil
	}
	var body struct {
		Blocked []json.RawMessage `json:"blocked"`
	}
	if err := requestjson.Unmarshal(raw, &body); err != nil || body.Blocked == nil {
		return err
	}
	items := body.Blocked[:min(len(body.Blocked), core.MaxBlockedRecords)]
	records := make([]topology.BlockedRecord, len(items))
	now, host := time.Now(), httpd.WorkerName(r)
	for i := range items {
		var item reportedRecord
		if err := requestjson.Unmarshal(items[i], &item); err != nil {
			return fmt.Errorf("blocked record %d: %w", i, err)
		}
		if !item.hasPosition() {
			return fmt.Errorf("blocked record %d requires a non-negative partition and offset", i)
		}
		elapsed := time.Duration(min(max(item.ElapsedMS, 0), maxElapsedMS)) * time.Millisecond
		records[i] = topology.BlockedRecord{
			Topic: item.Topic, Partition: *item.Partition, Offset: *item.Offset, Records: max(item.Records, 1), Attempts: max(item.Attempts, 1),
			Since: now.Add(-elapsed).UTC().Truncate(time.Second), Error: item.Error, Location: item.Location, Host: host,
		}
	}
	return a.cfg.Blocked.ReportBlocked(r.Context(), httpd.CallerOf(r), consumer, records)
}
