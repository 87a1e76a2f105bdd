package adminhttp

import (
	"cmp"
	"fmt"
	"math"
	"net/http"
	"strconv"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/archive/restore/receiver"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// maxRestoreJSON has room for all schemas of a full registry.
const maxRestoreJSON = 64 << 20

func (a *API) readRestoreJSON(w http.ResponseWriter, r *http.Request, v any) error {
	if err := a.Restore.Authorize(httpd.CallerOf(r)); err != nil {
		return err
	}
	return httpd.ReadJSON(w, r, maxRestoreJSON, v)
}

func (a *API) restoreMetadata(w http.ResponseWriter, r *http.Request) error {
	var m receiver.Metadata
	if err := a.readRestoreJSON(w, r, &m); err != nil {
		return err
	}
	applied, err := a.Restore.ApplyMetadata(r.Context(), httpd.CallerOf(r), m)
	return httpd.Respond(w, applied, err)
}

func (a *API) restoreRecords(w http.ResponseWriter, r *http.Request) error {
	span, err := spanOf(r)
	if err != nil {
		return err
	}
	caller := httpd.CallerOf(r)
	leader, err := a.Restore.LeaderOf(r.Context(), caller, span)
	if err != nil {
		return err
	}
	if leader != a.Members.Self() && caller.Via == nil {
		return a.proxy(w, r, leader)
	}
	batches, release, err := httpd.ReadBinaryBody(w, r, a.Restore.MaxBytes)
	if err != nil {
		return err
	}
	defer release()
	progress, err := a.Restore.AppendRecords(r.Context(), caller, span, batches)
	return httpd.Respond(w, progress, err)
}

func spanOf(r *http.Request) (receiver.Span, error) {
	q := r.URL.Query()
	id, err := uuid.Parse(q.Get("topicId"))
	if err != nil {
		return receiver.Span{}, fmt.Errorf("%w topicId: %.40q; must be the id of the topic", topology.ErrInvalid, q.Get("topicId"))
	}
	partition, err := strconv.ParseUint(r.PathValue("partition"), 10, 31)
	if err != nil {
		return receiver.Span{}, fmt.Errorf("%w partition: %.40q; must be a number", topology.ErrInvalid, r.PathValue("partition"))
	}
	from, fromErr := number(q, "from", 0, 0, math.MaxInt64)
	to, toErr := number(q, "to", 0, 0, math.MaxInt64)
	lost, lostErr := number(q, "lost", 0, 0, math.MaxInt64)
	start, startErr := number(q, "start", 0, 0, math.MaxInt64)
	return receiver.Span{
		Topic: r.PathValue("topic"), TopicID: id, Partition: topology.Partition(partition),
		From: topology.Offset(from), To: topology.Offset(to), Lost: topology.Offset(lost), Start: topology.Offset(start),
	}, cmp.Or(fromErr, toErr, lostErr, startErr)
}

func (a *API) finishRestore(w http.ResponseWriter, r *http.Request) error {
	var done receiver.Completion
	if err := a.readRestoreJSON(w, r, &done); err != nil {
		return err
	}
	return httpd.NoContent(w, a.Restore.Finish(r.Context(), httpd.CallerOf(r), r.PathValue("topic"), done))
}
