package records

import (
	"errors"
	"fmt"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/search"
	"github.com/skeinmq/skein/internal/metadata/schema"
	"github.com/spf13/pflag"
)

// progressInterval is how often a search flushes its matches and updates its progress line.
const progressInterval = 200 * time.Millisecond

// searchFlags are the flags of consume that select records.
type searchFlags struct {
	contains, key, until string
	headers              []string
	scanLimit            int64
}

func (f *searchFlags) register(fs *pflag.FlagSet) {
	fs.StringVar(&f.contains, "contains", "", "print only records with this `TEXT` in the value, key or a header value, in any case")
	fs.StringVarP(&f.key, "key", "k", "", "print only records with this whole `KEY`")
	fs.StringArrayVarP(&f.headers, "header", "H", nil, "print only records with this header: `NAME` or NAME=VALUE (repeatable)")
	fs.StringVar(&f.until, "until", "", "print only records with a timestamp before this `TIME` or age")
	fs.Int64Var(&f.scanLimit, "scan-limit", 0, "stop after reading this many records, matching or not (default: no limit)")
}

// recordSearch is the state of a filtered read.
type recordSearch struct {
	matcher  *search.Typed
	record   recordbatch.Record // scratch
	scanned  int64
	atLimit  bool
	reported time.Time
}

// prepareSearch sets r.search if any search flag is given.
func (r *consumer) prepareSearch() (err error) {
	f := r.flags.search
	switch {
	case f.contains == "" && f.key == "" && f.until == "" && f.headers == nil && f.scanLimit == 0:
		return nil
	case r.flags.group != "":
		return errors.New("a search cannot be used with --group, which would commit the records that do not match")
	case f.scanLimit < 0:
		return fmt.Errorf("invalid --scan-limit %d: must not be negative", f.scanLimit)
	}
	if clock := r.flags.clock; clock.Given && !clock.Record {
		return errors.New("a search compares record timestamps; omit --time append")
	}
	q := search.Query{Contains: f.contains, Key: f.key, Headers: f.headers}
	if r.start.time != nil {
		q.Since, r.start.recordTime = *r.start.time, true
	}
	if f.until != "" {
		if q.Until, err = r.ParseTime("until", f.until); err != nil {
			return err
		}
	}
	r.search = &recordSearch{}
	r.search.matcher, err = search.NewTyped(q)
	return err
}

// matches reports whether to print a record. It returns errLimitReached at the scan limit.
func (r *consumer) matches(record *client.Record) (bool, error) {
	s := r.search
	if s == nil {
		return true, nil
	}
	if s.atLimit = s.scanned > 0 && s.scanned == r.flags.search.scanLimit; s.atLimit {
		return false, errLimitReached
	}
	if time.Since(s.reported) >= progressInterval {
		s.reported = time.Now()
		if err := r.flush(); err != nil {
			return false, err
		}
		if r.Terminal(r.Err) {
			r.Status(fmt.Sprintf("Searching: found %d in %s", r.printed, units.Count(s.scanned, "record")))
		}
	}
	if !r.flags.decode && r.flags.search.contains != "" && namesSchema(record, record.Value, schema.ValueHeader) {
		r.Warn("some values have a schema; add --decode to search them as JSON")
	}
	if !r.flags.decode && r.flags.search.key != "" && namesSchema(record, record.Key, schema.KeyHeader) {
		r.Warn("some keys have a schema; add --decode to search them as JSON")
	}
	s.scanned++
	s.record = recordbatch.Record{Timestamp: record.Timestamp.UnixMilli(), Key: record.Key, Value: record.Value, Headers: s.record.Headers[:0]}
	for _, h := range record.Headers {
		s.record.Headers = append(s.record.Headers, recordbatch.RecordHeader{Key: h.Name, Value: h.Value})
	}
	matched := s.matcher.Match(&s.record)
	if matched {
		r.Status("") // the output may share the terminal
	}
	return matched, nil
}

// reportSearch prints the totals of a search, and whether it left records unread.
func (r *consumer) reportSearch(complete bool) {
	s := r.search
	if s == nil || s.scanned == 0 && !complete {
		return
	}
	if s.matcher.IsAmbiguous() {
		r.Notef("Searched for records where %s.", s.matcher)
	}
	switch {
	case s.atLimit:
		r.Notef("Found %d in %s; stopped at --scan-limit.", r.printed, units.Count(s.scanned, "record"))
	case complete:
		r.Notef("Found %d in %s.", r.printed, units.Count(s.scanned, "record"))
	default:
		r.Notef("Found %d in %s; stopped before the end.", r.printed, units.Count(s.scanned, "record"))
	}
}
