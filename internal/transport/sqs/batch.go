package sqs

const maxBatchEntries = 10

// batchEntry is the member that identifies an entry of a batch, and its result.
type batchEntry struct {
	ID string `json:"Id"`
}

func (e batchEntry) id() string { return e.ID }

// batchFailure is the result of an entry that has failed.
type batchFailure struct {
	batchEntry
	SenderFault bool
	Code        string
	Message     string
}

// batchResponse has the result of every entry.
type batchResponse[Success any] struct {
	Successful []Success
	Failed     []batchFailure
}

// newBatchResponse returns a response whose lists encode as [] while they are empty.
func newBatchResponse[Success any]() batchResponse[Success] {
	return batchResponse[Success]{Successful: []Success{}, Failed: []batchFailure{}}
}

// add adds the result of an entry, or else its error.
func (r *batchResponse[Success]) add(entry batchEntry, result Success, err error) {
	if err == nil {
		r.Successful = append(r.Successful, result)
		return
	}
	e := toAPIError(err)
	r.Failed = append(r.Failed, batchFailure{entry, e.isSenderFault(), e.code, e.message})
}

// checkBatch checks the number of entries and their ids.
func checkBatch[Entry interface{ id() string }](operation string, entries []Entry) error {
	if len(entries) == 0 {
		return errEmptyBatch.withMessage("There should be at least one %s in the request.", elementName(operation, "Entries"))
	}
	if len(entries) > maxBatchEntries {
		return errTooManyEntries.withMessage("Maximum number of entries per request are %d. You have sent %d.", maxBatchEntries, len(entries))
	}
	for i, entry := range entries {
		if !isSimpleName(entry.id()) {
			return errInvalidEntryID.withMessage("A batch entry id can only contain alphanumeric characters, hyphens and underscores. "+
				"It can be at most %d letters long.", maxNameBytes)
		}
		for _, earlier := range entries[:i] {
			if earlier.id() == entry.id() {
				return errRepeatedEntryID.withMessage("Id %s repeated.", entry.id())
			}
		}
	}
	return nil
}
