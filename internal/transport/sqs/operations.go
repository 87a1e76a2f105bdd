package sqs

import (
	"context"
	"encoding/json"
	"net/http"
	"reflect"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

type operation struct {
	serve func(*call) error
	// isList means that the response can be large, and needs memory of its own.
	isList bool
}

var operations = map[string]operation{
	"SendMessage":                  {serve: handle(sendMessage)},
	"SendMessageBatch":             {serve: handle(sendMessageBatch)},
	"ReceiveMessage":               {serve: receiveMessage},
	"DeleteMessage":                {serve: handle(deleteMessage)},
	"DeleteMessageBatch":           {serve: handle(settleBatch[deleteEntry])},
	"ChangeMessageVisibility":      {serve: handle(changeVisibility)},
	"ChangeMessageVisibilityBatch": {serve: handle(settleBatch[visibilityEntry])},

	"CreateQueue":                {serve: handle(createQueue)},
	"DeleteQueue":                {serve: handle(deleteQueue)},
	"PurgeQueue":                 {serve: handle(purgeQueue)},
	"GetQueueUrl":                {serve: handle(getQueueURL)},
	"GetQueueAttributes":         {serve: handle(getQueueAttributes)},
	"SetQueueAttributes":         {serve: handle(setQueueAttributes)},
	"ListQueues":                 {serve: handle(listQueues), isList: true},
	"ListDeadLetterSourceQueues": {serve: handle(listDeadLetterSources), isList: true},
	"TagQueue":                   {serve: handle(tagQueue)},
	"UntagQueue":                 {serve: handle(untagQueue)},
	"ListQueueTags":              {serve: handle(listQueueTags)},

	"StartMessageMoveTask":  {serve: handle(startMoveTask)},
	"CancelMessageMoveTask": {serve: handle(cancelMoveTask)},
	"ListMessageMoveTasks":  {serve: handle(listMoveTasks)},

	"AddPermission":    {serve: rejectPermissions},
	"RemovePermission": {serve: rejectPermissions},
}

const useACLs = "grant access with 'broker acls'"

// call is one operation in progress.
type call struct {
	*Config
	*session
	lateDeletes prometheus.Counter
	ctx         context.Context
	w           http.ResponseWriter
}

// decode parses the request into the struct that v points to.
func (c *call) decode(v any) error {
	if c.form != nil {
		return c.form.decode(c.operation, reflect.ValueOf(v).Elem())
	}
	return decodeJSON(c.body, v)
}

func (c *call) respond(response any) {
	if c.form != nil {
		writeXML(c.w, c.operation, response)
		return
	}
	writeJSON(c.w, http.StatusOK, response)
}

// empty is the response of an operation that returns nothing.
type empty struct{}

// handle makes an operation of a function from its request to its response.
func handle[Request, Response any](fn func(*call, *Request) (Response, error)) func(*call) error {
	return func(c *call) error {
		request := new(Request)
		if err := c.decode(request); err != nil {
			return err
		}
		response, err := fn(c, request)
		if err != nil {
			return err
		}
		c.respond(response)
		return nil
	}
}

func rejectPermissions(c *call) error {
	return errUnsupported.withMessage("Skein does not support %s; %s.", c.operation, useACLs)
}

func writeJSON(w http.ResponseWriter, status int, v any) {
	body, _ := json.Marshal(v) // responses have only strings, integers, booleans and collections of them
	httpd.WriteText(w, status, contentType, string(body))
}
