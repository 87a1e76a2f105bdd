package console

import (
	"fmt"
	"net/http"

	"github.com/skeinmq/skein/internal/apiclient"
)

// isOutage reports whether err is a failure of the cluster, as opposed to one of the request.
func isOutage(err error) bool {
	status := statusOf(err)
	return status == http.StatusServiceUnavailable || status == http.StatusGatewayTimeout
}

func parseOutage(err error, isRead bool) (apiclient.Outage, bool) {
	if !isOutage(err) {
		return apiclient.Outage{}, false
	}
	return apiclient.ParseOutage(err.Error(), isRead)
}

// Summary describes the page's error in one sentence if it is an outage. Otherwise it returns "".
func (v view) Summary() string {
	isRead := v.in.Method != http.MethodPost
	outage, ok := parseOutage(v.Err, isRead)
	switch {
	case !ok:
		return ""
	case outage.InDoubt:
		return fmt.Sprintf("The outcome is unknown because %s; check whether the change was applied before you repeat it.", outage.Why)
	case isRead:
		return fmt.Sprintf("This page is unavailable because %s; try again shortly, and check the Cluster page.", outage.Why)
	}
	return fmt.Sprintf("The change failed because %s; try again shortly, and check the Cluster page.", outage.Why)
}

// causeOf returns why a read failed, as a clause if it is an outage.
func causeOf(err error) string {
	if outage, ok := parseOutage(err, true); ok {
		return outage.Why
	}
	return err.Error()
}
