package groupadmin

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// DeleteGroup durably deletes a group's committed offsets, pending retries and settings.
//
// Errors: topology.ErrConflict while the group has live members, topology.ErrUnknownGroup, and
// those of the Appender.
func (ad *Admin) DeleteGroup(ctx context.Context, name string) error {
	if ad.cfg.Members.LiveMembers(name) > 0 {
		return fmt.Errorf("%w: group %q has live members", topology.ErrConflict, name)
	}
	attempt := func() (bool, error) { return ad.deleteOnce(ctx, name) }
	return ad.retryDelete(ctx, name, "", fmt.Errorf("%w: %q", topology.ErrUnknownGroup, name), attempt)
}

// retryDelete repeats an attempt to delete a group's state in a topic, or in all if topic is empty. It
// returns errAbsent if there was certainly none.
func (ad *Admin) retryDelete(ctx context.Context, group, topic string, errAbsent error, attempt func() (found bool, _ error)) error {
	found := false // by any attempt
	err := call.Retry(ctx, call.Idempotent, ad.cfg.Cluster.RetryTimeout, func(inDoubt bool) error {
		deleted, err := attempt()
		mayHaveDeleted := inDoubt && err == nil
		found = found || deleted || mayHaveDeleted
		if err == nil && !found {
			return ad.ConfirmAbsent(ctx, group, topic)
		}
		return err
	})
	switch {
	case err == nil && !found:
		return errAbsent
	case err != nil && found:
		return clusterview.PartlyDone(err)
	}
	return err
}

// ConfirmAbsent returns topology.ErrUnavailable unless the confirmed leaders of all ranges show that a
// group has no offsets in a topic, or in any if topic is empty (P12).
func (ad *Admin) ConfirmAbsent(ctx context.Context, group, topic string) error {
	gathered := ad.listOffsets.Confirmed().Gather(ctx, call.All, group, 0)
	if err := gathered.Err(); err != nil {
		return notFound(group, err)
	}
	for _, p := range ad.offsetsOf(gathered) {
		if topic == "" || p.Topic.Name == topic {
			return fmt.Errorf("%w: the offsets of group %q have moved to another broker", topology.ErrUnavailable, group)
		}
	}
	return nil
}

// checkLeadersUp fails unless every partition has a live leader. It visits them only if some range has none.
func (ad *Admin) checkLeadersUp() error {
	live := append(slices.Clone(ad.cfg.Cluster.Peers.Live()), ad.cfg.Cluster.Self)
	isDown := func(l call.Leader) bool { return !slices.Contains(live, l.Broker) }
	if !slices.ContainsFunc(ad.cfg.Ring.Leaders(), isDown) {
		return nil
	}
	return ad.cfg.Cluster.CheckLeadersUp()
}

// deleteOnce is one attempt of DeleteGroup. found reports whether any broker had the group.
func (ad *Admin) deleteOnce(ctx context.Context, name string) (found bool, err error) {
	if err := ad.checkLeadersUp(); err != nil {
		return false, fmt.Errorf("delete group %q: %w", name, err)
	}
	err = ad.deleteLocal(ctx, name)
	found = err == nil
	if err != nil && !errors.Is(err, topology.ErrUnknownGroup) {
		return false, err
	}
	results := ad.deleteGroup.AtEach(ctx, ad.cfg.Cluster.Peers.Live(), name)
	results = slices.DeleteFunc(results, func(r call.Result[call.None]) bool { return errors.Is(r.Err, topology.ErrUnknownGroup) })
	for i, r := range results {
		if found = found || r.Err == nil; r.Err != nil {
			results[i].Err = fmt.Errorf("delete group %q at broker %d: %w", name, r.Broker, r.Err)
		}
	}
	return found, clusterview.Outcome(results)
}

// deleteLocal is DeleteGroup for the partitions that this broker leads.
func (ad *Admin) deleteLocal(ctx context.Context, name string) error {
	defer ad.expireRemoteGroups()
	stored, err := ad.cfg.Store.List(ctx, name)
	if err != nil {
		return err
	}
	for _, p := range stored {
		if _, err := ad.cfg.Store.Load(ad.cfg.Store.Topic(*p.Topic), p.Partition); err != nil {
			return err
		}
	}
	logs, err := ad.cfg.Members.DeleteOffsets(name, stored)
	if err != nil {
		return err
	}
	found, err := ad.cfg.State.Settings.Delete(ctx, name)
	switch {
	case err != nil:
		return err
	case len(stored) == 0 && !found:
		return fmt.Errorf("%w: %q", topology.ErrUnknownGroup, name)
	}
	return ad.cfg.Store.Flush(ctx, logs)
}

func (ad *Admin) handleDeleteGroup(ctx context.Context, name string) (_ call.None, err error) {
	if err = topology.CheckName("group", name); err == nil {
		err = ad.deleteLocal(ctx, name)
	}
	return call.None{}, err
}
