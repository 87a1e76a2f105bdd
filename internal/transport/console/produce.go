package console

import (
	"strings"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/topology"
)

func showProduce(r *request) (any, error) {
	t, err := r.Broker.Fetcher.FindTopic(r.ctx, r.Caller, r.Get("topic"))
	if err != nil {
		return nil, err
	}
	return t, nil
}

func produce(r *request) (string, error) {
	rec, err := readRecord(r)
	if err != nil {
		return "", err
	}
	req := &core.AppendRequest{Topic: r.Get("topic"), Records: core.Records{rec}, MustExist: true, SpreadKeyless: true, WantReceipts: true}
	if p, err := r.partition(); err != nil {
		return "", err
	} else if p != nil {
		req.Partition, req.HasPartition = *p, true
	}
	res, err := r.Broker.Appender.Append(r.ctx, r.Caller, req)
	if err != nil {
		return "", err
	}
	defer res.Receipts.Release()
	at := res.Receipts.At(0)
	return recordURL(req.Topic, at.Partition, at.Offset) + "&done=produced", nil
}

func readRecord(r *request) (recordbatch.Record, error) {
	// Browsers submit every line break as CRLF.
	rec := recordbatch.Record{Timestamp: core.NoTimestamp, Value: []byte(strings.ReplaceAll(r.Get("value"), "\r\n", "\n"))}
	if key := r.Get("key"); key != "" {
		rec.Key = []byte(key)
	}
	if r.Get("as") == "tombstone" {
		if rec.Value = nil; rec.Key == nil {
			return rec, core.Invalid("tombstone: needs the key that it deletes")
		}
	}
	for line := range strings.Lines(r.Get("headers")) {
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		name, value, ok := strings.Cut(line, ":")
		if !ok || strings.HasPrefix(name, recordbatch.HiddenPrefix) {
			return rec, core.Invalid("header %.60q: must be NAME: VALUE, and not start with %s", line, recordbatch.HiddenPrefix)
		}
		if err := topology.CheckName("header name", name); err != nil {
			return rec, err
		}
		rec.Headers = append(rec.Headers, recordbatch.RecordHeader{Key: strings.TrimSpace(name), Value: []byte(strings.TrimSpace(value))})
	}
	return rec, nil
}
