package producehttp

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/skeinmq/skein/internal/base/memory"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordjson"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

const (
	typeJSON    = "application/json"
	typeLines   = "application/x-ndjson"
	typeFrames  = "application/vnd.polar.producer.frames"
	typeRecords = "application/vnd.skein.records+json"
	typeBatches = "application/vnd.skein.recordbatch"
	typeEvent   = "application/cloudevents+json"
	typeEvents  = "application/cloudevents-batch+json"
	typeForm    = "application/x-www-form-urlencoded" // the default of curl -d
)

// Values of the split parameter.
const (
	splitNone  = "none"
	splitLines = "lines"
	splitArray = "array"
)

// setContentType decides how the body holds records. It must follow readQuery.
func (r *request) setContentType(contentType string) error {
	media, _, _ := strings.Cut(contentType, ";")
	r.contentType, r.media = contentType, strings.ToLower(strings.TrimSpace(media))
	switch r.media {
	case typeLines, "application/ndjson", "application/jsonl", "application/x-jsonl", "application/jsonlines", "application/x-jsonlines",
		"application/json-lines", "application/x-json-stream", "application/stream+json", "text/jsonl", "text/ndjson", "text/x-ndjson":
		r.kind = bodyLines
	case typeFrames:
		r.kind = bodyFrames
	case typeRecords:
		r.kind = bodyRecords
	case typeBatches:
		r.kind = bodyBatches
	case typeEvent:
		r.kind = bodyEvent
	case typeEvents:
		r.kind = bodyEvents
	}
	switch {
	case r.BatchPartitions != nil && r.kind != bodyBatches:
		return core.Invalid("batchPartitions: requires Content-Type %s", typeBatches)
	case r.split == "" && r.kind == bodyOpaque:
		r.checkOpaqueType()
	case r.split == "":
	case r.kind == bodyFrames, r.kind == bodyRecords, r.kind == bodyBatches:
		return core.Invalid("split=%s: %s already delimits its records", r.split, r.media)
	case r.split == splitNone:
		r.kind = bodyOpaque
	case r.split == splitArray && r.kind != bodyEvents:
		r.kind = bodyArray
	case r.split == splitLines && r.kind != bodyLines:
		r.kind = bodyTextLines
	}
	return nil
}

// checkOpaqueType warns about a media type that the client probably expects the broker to parse.
func (r *request) checkOpaqueType() {
	switch {
	case strings.HasPrefix(r.media, "multipart/"):
		r.warn("the multipart body is one record, including its MIME boundaries; use curl --data-binary @FILE instead of -F, or split=none to silence this warning")
	case strings.HasPrefix(r.media, "application/vnd.skein"), strings.HasPrefix(r.media, "application/vnd.polar."), strings.HasPrefix(r.media, "application/vnd.kafka."):
		r.warn(fmt.Sprintf("unknown Content-Type %.60q, so the body is one record; did you mean %s?", r.media, typeRecords))
	}
}

// checkCompressed handles a body that is compressed without a Content-Encoding. It cannot be split,
// but it is a valid single value.
func (r *request) checkCompressed() error {
	text := fmt.Sprintf("the body is compressed; add Content-Encoding: %s, or split=none to store it as it is", units.Compression(r.body))
	switch {
	case r.kind == bodyTextLines, r.kind == bodyArray:
		return core.Invalid("request: %s", text)
	case r.media == "", r.media == typeForm, strings.Contains(r.media, "json"), strings.HasPrefix(r.media, "text/"):
		r.warn(text) // accompanies the parse error of a JSON batch
	}
	return nil
}

// decodeText converts the body of a text format to UTF-8 without a byte order mark, and warns about
// a body that is probably not split as intended. All other bodies stay as they are.
func (p *Handler) decodeText(req *request) error {
	switch {
	case req.kind == bodyFrames, req.kind == bodyBatches, req.split == splitNone, len(req.body) == 0:
		return nil
	case units.Compression(req.body) != "":
		return req.checkCompressed()
	case req.kind == bodyOpaque, req.kind == bodyEvent:
		return p.decodeSingle(req)
	}
	text, err := p.toUTF8(req)
	if err != nil {
		return err
	}
	req.body = text
	if req.kind != bodyRecords && !utf8.Valid(text) {
		req.warn(`the body is not UTF-8, so JSON consumers get base64; for Latin-1 add "; charset=iso-8859-1" to Content-Type`)
	}
	if req.kind == bodyLines && isObjectArray(text) && !isMultiline(text) {
		req.warn(warningArray)
	}
	return nil
}

const (
	warningArray  = "the JSON array is one record; add split=array for one record per element, or split=none to silence this warning"
	warningLines  = "the body has several lines but is one record; add split=lines for one record per line, or split=none to silence this warning"
	warningJoined = "several JSON values are one record; send one per line as " + typeLines + hintDataBinary

	hintDataBinary = " (curl -d @FILE removes line breaks: use --data-binary @FILE)"
)

// decodeSingle is decodeText for a body that is one record. Clients label arbitrary bytes as JSON,
// so the converted text is used only if it is valid JSON.
func (p *Handler) decodeSingle(req *request) error {
	if req.media == typeJSON || strings.HasSuffix(req.media, "+json") {
		text, err := p.toUTF8(req)
		if errors.Is(err, topology.ErrBusy) {
			return err
		}
		if err == nil && len(text) > 0 && &text[0] != &req.body[0] && recordjson.Check(text) == nil {
			req.body = text
		}
	} else if req.media != "" && req.media != typeForm && req.media != "text/plain" {
		return nil
	}
	switch b := req.body; {
	case isMultiline(b) && utf8.Valid(b) && recordjson.Check(b) != nil:
		req.warn(warningLines)
	case isObjectArray(b):
		req.warn(warningArray)
	case req.media == typeForm && bytes.Contains(b, []byte("}{")) && errors.Is(recordjson.Check(b), recordjson.ErrSeveralValues):
		req.warn(warningJoined)
	}
	return nil
}

// toUTF8 returns the body as text. A converted copy is charged to the memory budget.
func (p *Handler) toUTF8(req *request) ([]byte, error) {
	src := httpd.Transcoder(req.body, req.contentType)
	if src == nil {
		text, err := units.TrimBOM(req.body)
		return text, httpd.BodyError(err, p.cfg.MaxRequestBytes)
	}
	var text memory.Buffer
	err := p.readInto(&text, src, -1, 0, func(more int64) error { return p.reserve(req, more) })
	return text.Bytes, httpd.BodyError(err, p.cfg.MaxRequestBytes)
}

func isMultiline(b []byte) bool { return bytes.IndexByte(bytes.TrimSpace(b), '\n') >= 0 }

func isObjectArray(b []byte) bool {
	rest, ok := bytes.CutPrefix(b, []byte("["))
	return ok && bytes.HasPrefix(bytes.TrimSpace(rest), []byte("{"))
}
