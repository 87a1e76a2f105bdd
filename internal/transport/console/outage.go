package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/core/topology"
)

// isOutage reports whether err is a failure of the cluster, as opposed to one of the request.
func isOutage(err error) bool {
	status := statusOf(err)
	return status == http.StatusServiceUnavailable || status == http.StatusGatewayTimeout
}

// outageCause returns "" unless err is an outage with a known cause.
func outageCause(err error) string {
	if !isOutage(err) {
		return ""
	}
	return apiclient.OutageCause(err.Error())
}

// Summary describes the page's error in one sentence if it is an outage. Otherwise it returns "".
func (v view) Summary() string {
	cause := outageCause(v.Err)
	switch {
	case cause == "":
		return ""
	case v.in.Method != http.MethodPost:
		return fmt.Sprintf("This page is unavailable because %s; try again shortly, and check the Cluster page.", cause)
	case errors.Is(v.Err, topology.ErrOutcomeUnknown), errors.Is(v.Err, context.DeadlineExceeded):
		return fmt.Sprintf("The outcome is unknown because %s; check whether the change was applied before you repeat it.", cause)
	}
	return fmt.Sprintf("The change failed because %s; try again shortly, and check the Cluster page.", cause)
}

// causeOf returns why a read failed, as a clause if it is an outage.
func causeOf(err error) string {
	return cmp.Or(outageCause(err), strings.TrimPrefix(err.Error(), topology.ErrUnavailable.Error()+": "))
}

// LacksQuorum reports whether the cluster is down, or may be making progress without this broker.
func (r *request) LacksQuorum() bool { return r.ReachesQuorum != nil && !r.ReachesQuorum() }
