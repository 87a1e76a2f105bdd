package console

import "github.com/skeinmq/skein/internal/recordbatch"

// decodedRecord is a record as the console shows and searches it.
type decodedRecord struct{ recordbatch.Record }

func (r *request) decode(rec *recordbatch.Record) decodedRecord { return decodedRecord{*rec} }
