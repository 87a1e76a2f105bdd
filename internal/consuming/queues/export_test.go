package queues

import "context"

// LoseDeletion deletes a queue as if its ledgers had confirmed that, lost it, and been loaded again.
func (s *Service) LoseDeletion(ctx context.Context, name string) error {
	old, revision, err := s.stored(ctx, name)
	if err != nil {
		return err
	}
	d := *old
	d.Revision, d.Deleted, d.Synced = revision, true, true
	_, err = s.put(ctx, old, &d)
	for _, pt := range s.partitions.all() {
		pt.unaudited.Store(true)
	}
	return err
}

// ReceiptOfUnknownTopic returns a valid receipt for a topic ID that the cluster never had.
func ReceiptOfUnknownTopic(queue string) string {
	var r receipt
	r.log.Topic[0] = 1
	return r.encode(queue)
}
