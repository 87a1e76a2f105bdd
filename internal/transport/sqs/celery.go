package sqs

import "net/http"

// celeryPoller is the User-Agent of the HTTP client with which Celery's library, kombu, receives.
const celeryPoller = "Mozilla/5.0 (compatible; pycurl)"

// writeFailure responds to a request that has failed.
//
// Celery's receive gets an empty response instead of a 503. kombu means to treat the two alike, and polls
// again after a second, but in version 5.7.0 a 503 ends the worker with an AttributeError. In SQS, an
// empty response does not say that the queue is empty.
func writeFailure(w http.ResponseWriter, r *http.Request, err error) {
	isCeleryReceive := r.UserAgent() == celeryPoller && operationName(r) == "ReceiveMessage"
	if isCeleryReceive && toAPIError(err).status == http.StatusServiceUnavailable {
		writeJSON(w, http.StatusOK, empty{})
		return
	}
	writeError(w, r, err)
}
