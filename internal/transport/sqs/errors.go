package sqs

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
	"github.com/skeinmq/skein/internal/transport/sqs/sigv4"
)

// apiError is an error as SQS reports it.
type apiError struct {
	status  int
	name    string // of the shape in the service model
	code    string // of the query protocol, which clients of both protocols match on
	message string
}

func (e *apiError) Error() string { return e.code + ": " + e.message }

// withMessage returns a copy of e.
func (e apiError) withMessage(format string, args ...any) *apiError {
	e.message = fmt.Sprintf(format, args...)
	return &e
}

func (e *apiError) isSenderFault() bool { return e.status < http.StatusInternalServerError }

func (e *apiError) fault() string {
	if e.isSenderFault() {
		return "Sender"
	}
	return "Receiver"
}

const codePrefix = "AWS.SimpleQueueService."

func badRequest(name, code string) apiError {
	return apiError{status: http.StatusBadRequest, name: name, code: code}
}

func forbidden(code string) apiError {
	return apiError{status: http.StatusForbidden, name: code, code: code}
}

// errNoCredentials rejects an unsigned request on a cluster that admits no anonymous client.
var errNoCredentials = fmt.Errorf("%w: sign the request with a key from 'broker tokens create USER --sqs'", topology.ErrUnauthenticated)

// The kinds of errors. SDKs retry those with a status of 500 and above. There is no 421, 429 or 507, because
// they would stop a Celery worker.
var (
	errNoQueue          = badRequest("QueueDoesNotExist", codePrefix+"NonExistentQueue")
	errQueueExists      = badRequest("QueueNameExists", "QueueAlreadyExists")
	errEmptyBatch       = badRequest("EmptyBatchRequest", codePrefix+"EmptyBatchRequest")
	errTooManyEntries   = badRequest("TooManyEntriesInBatchRequest", codePrefix+"TooManyEntriesInBatchRequest")
	errRepeatedEntryID  = badRequest("BatchEntryIdsNotDistinct", codePrefix+"BatchEntryIdsNotDistinct")
	errInvalidEntryID   = badRequest("InvalidBatchEntryId", codePrefix+"InvalidBatchEntryId")
	errBatchTooLong     = badRequest("BatchRequestTooLong", codePrefix+"BatchRequestTooLong")
	errUnsupported      = badRequest("UnsupportedOperation", codePrefix+"UnsupportedOperation")
	errInvalidValue     = badRequest("InvalidParameterValueException", "InvalidParameterValue")
	errMissingParameter = badRequest("MissingRequiredParameterException", "MissingParameter")
	errAttributeName    = badRequest("InvalidAttributeName", "InvalidAttributeName")
	errAttributeValue   = badRequest("InvalidAttributeValue", "InvalidAttributeValue")
	errInvalidContents  = badRequest("InvalidMessageContents", "InvalidMessageContents")
	errInvalidReceipt   = badRequest("ReceiptHandleIsInvalid", "ReceiptHandleIsInvalid")
	errSerialization    = badRequest("SerializationException", "MalformedInput")
	errUnknownOperation = badRequest("UnknownOperationException", "InvalidAction")
	errMissingAction    = badRequest("MissingAction", "MissingAction")
	errMalformedQuery   = badRequest("MalformedQueryString", "MalformedQueryString")

	errBadAccessKey = forbidden("InvalidClientTokenId")
	errBadSignature = forbidden("SignatureDoesNotMatch")
	errUnsigned     = forbidden("MissingAuthenticationToken")

	errNoResource   = apiError{status: http.StatusNotFound, name: "ResourceNotFoundException", code: "ResourceNotFoundException"}
	errAccessDenied = apiError{status: http.StatusForbidden, name: "AccessDeniedException", code: "AccessDenied"}
	errInternal     = apiError{status: http.StatusInternalServerError, name: "InternalFailure", code: "InternalFailure"}
	errUnavailable  = apiError{status: http.StatusServiceUnavailable, name: "ServiceUnavailable", code: "ServiceUnavailable"}
)

func invalidValue(format string, args ...any) *apiError {
	return errInvalidValue.withMessage(format, args...)
}

func missingParameter(name string) *apiError {
	return errMissingParameter.withMessage("The request must contain the parameter %s.", name)
}

func noSuchQueue() *apiError { return errNoQueue.withMessage("The specified queue does not exist.") }

func isNoSuchQueue(err error) bool { return err != nil && toAPIError(err).name == errNoQueue.name }

func isOutcomeUnknown(err error) bool { return errors.Is(err, topology.ErrOutcomeUnknown) }

// isRejectedInput reports whether core has rejected a request for its content, and has changed nothing.
func isRejectedInput(err error) bool {
	return isAny(err, topology.ErrInvalid, topology.ErrTooLarge) && !isOutcomeUnknown(err)
}

func isAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}

// toAPIError translates an error of core. An unknown outcome comes first, because it wraps its cause.
func toAPIError(err error) *apiError {
	if e, ok := errors.AsType[*apiError](err); ok {
		return e
	}
	if e, ok := errors.AsType[*sigv4.Error](err); ok {
		return forbidden(e.Code).withMessage("%s", e.Message)
	}
	switch {
	case isOutcomeUnknown(err):
		return errUnavailable.withMessage("%v", err)
	case isAny(err, context.Canceled, context.DeadlineExceeded):
		return errUnavailable.withMessage("%v: the request was canceled before it completed", topology.ErrOutcomeUnknown)
	case errors.Is(err, core.ErrBadAccessKey):
		return errBadAccessKey.withMessage("%v", err)
	case errors.Is(err, core.ErrBadSignature):
		return errBadSignature.withMessage("%v", err)
	case errors.Is(err, errNoCredentials):
		return errUnsigned.withMessage("%v", err)
	case isAny(err, topology.ErrUnauthenticated, topology.ErrForbidden):
		return errAccessDenied.withMessage("%v", err)
	case isAny(err, topology.ErrUnknownGroup, topology.ErrUnknownTopic):
		return noSuchQueue()
	case isAny(err, topology.ErrUnavailable, topology.ErrNotLeader, topology.ErrGenerationClosed, topology.ErrShuttingDown),
		isAny(err, topology.ErrBusy, topology.ErrDiskFull, core.ErrTopicChanged, httpd.ErrBodyTimeout):
		return errUnavailable.withMessage("%v", err)
	case isAny(err, topology.ErrInvalid, topology.ErrTooLarge, topology.ErrConflict):
		return invalidValue("%v", err)
	}
	return errInternal.withMessage("internal error")
}

func writeError(w http.ResponseWriter, r *http.Request, err error) {
	e := toAPIError(err)
	if e.status == http.StatusInternalServerError {
		httpd.NoteError(w, err)
	}
	if isQueryRequest(r) {
		writeXMLError(w, e)
		return
	}
	w.Header().Set("X-Amzn-Query-Error", e.code+";"+e.fault())
	writeJSON(w, e.status, map[string]string{"__type": "com.amazonaws.sqs#" + e.name, "message": e.message})
}
