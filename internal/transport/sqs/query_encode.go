package sqs

import (
	"encoding/base64"
	"encoding/xml"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/transport/httpd"
)

// xmlBuffer builds a response of the query protocol. Element names are constants, and all text is escaped.
type xmlBuffer []byte

func (x *xmlBuffer) Write(p []byte) (int, error) {
	*x = append(*x, p...)
	return len(p), nil
}

func (x *xmlBuffer) open(name string)  { *x = append(*x, "<"+name+">"...) }
func (x *xmlBuffer) close(name string) { *x = append(*x, "</"+name+">"...) }

func (x *xmlBuffer) element(name, text string) {
	x.open(name)
	_ = xml.EscapeText(x, []byte(text)) // Write never fails
	x.close(name)
}

// pair writes an entry of a map.
func (x *xmlBuffer) pair(name, key, value string) {
	x.open(name)
	if name == "Tag" {
		x.element("Key", key)
	} else {
		x.element("Name", key)
	}
	x.element("Value", value)
	x.close(name)
}

func (x *xmlBuffer) openResponse(operation string) {
	*x = append(*x, `<?xml version="1.0"?>`...)
	x.open(operation + `Response xmlns="http://queue.amazonaws.com/doc/2012-11-05/"`)
}

func (x *xmlBuffer) closeResponse(operation, requestID string) {
	x.open("ResponseMetadata")
	x.element("RequestId", requestID)
	x.close("ResponseMetadata")
	x.close(operation + "Response")
}

// member writes a part of an operation's response. A collection has no element of its own.
func (x *xmlBuffer) member(operation, name string, v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		x.open(name)
		x.fields(operation, v)
		x.close(name)
	case reflect.Slice:
		for i := range v.Len() {
			x.member(operation, elementName(operation, name), v.Index(i))
		}
	case reflect.Map:
		pairs := v.Interface().(map[string]string)
		for _, key := range slices.Sorted(maps.Keys(pairs)) {
			x.pair(elementName(operation, name), key, pairs[key])
		}
	default:
		x.element(name, fmt.Sprint(v))
	}
}

func (x *xmlBuffer) fields(operation string, v reflect.Value) {
	for _, field := range reflect.VisibleFields(v.Type()) {
		value := v.FieldByIndex(field.Index)
		isOmitted := value.IsZero() && strings.HasSuffix(field.Tag.Get("json"), ",omitempty")
		if !field.Anonymous && !isOmitted {
			x.member(operation, memberName(field), value)
		}
	}
}

func writeXML(w http.ResponseWriter, operation string, response any) {
	var x xmlBuffer
	x.openResponse(operation)
	if _, isEmpty := response.(empty); !isEmpty {
		x.member(operation, operation+"Result", reflect.ValueOf(response))
	}
	x.closeResponse(operation, w.Header().Get(requestIDHeader))
	httpd.WriteText(w, http.StatusOK, xmlContentType, string(x))
}

func writeXMLError(w http.ResponseWriter, e *apiError) {
	var x xmlBuffer
	x.openResponse("Error")
	x.open("Error")
	x.element("Type", e.fault())
	x.element("Code", e.code)
	x.element("Message", e.message)
	x.element("Detail", "")
	x.close("Error")
	x.element("RequestId", w.Header().Get(requestIDHeader))
	x.close("ErrorResponse")
	httpd.WriteText(w, e.status, xmlContentType, string(x))
}

// xmlMessages is the messageFormat of the query protocol.
type xmlMessages struct{ requestID string }

func (xmlMessages) contentType() string { return xmlContentType }

func (xmlMessages) begin(b []byte) []byte {
	x := xmlBuffer(b)
	x.openResponse("ReceiveMessage")
	x.open("ReceiveMessageResult")
	return x
}

func (f xmlMessages) end(b []byte) []byte {
	x := xmlBuffer(b)
	x.close("ReceiveMessageResult")
	x.closeResponse("ReceiveMessage", f.requestID)
	return x
}

func (xmlMessages) appendMessage(b []byte, m *messageOutput) []byte {
	x := xmlBuffer(b)
	x.open("Message")
	x.element("MessageId", m.id)
	x.element("ReceiptHandle", m.receipt)
	x.element("MD5OfBody", checksum(m.body))
	x.element("Body", string(m.body))
	for _, a := range m.systemAttributes {
		x.pair("Attribute", a.name, a.value)
	}
	if len(m.attributes) > 0 {
		x.element("MD5OfMessageAttributes", attributesChecksum(m.attributes))
	}
	for _, a := range m.attributes {
		x.open("MessageAttribute")
		x.element("Name", a.name)
		x.open("Value")
		x.element("DataType", a.dataType)
		if a.isBinary() {
			x.element("BinaryValue", base64.StdEncoding.EncodeToString(a.value))
		} else {
			x.element("StringValue", string(a.value))
		}
		x.close("Value")
		x.close("MessageAttribute")
	}
	x.close("Message")
	return x
}
