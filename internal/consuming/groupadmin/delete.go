package groupadmin

import (
	"context"
	"errors"
	"fmt"

	"github.com/skeinmq/skein/internal/core/topology"
)

// DeleteGroup durably deletes a group's committed offsets, pending retries and settings.
//
// Errors: topology.ErrConflict while the group has live members, topology.ErrUnknownGroup, and
// those of the Appender.
func (ad *Admin) DeleteGroup(ctx context.Context, name string) error {
	if ad.cfg.Members.LiveMembers(name) > 0 {
		return fmt.Errorf("%w: group %q has live members", topology.ErrConflict, name)
	}
	found := false // by any attempt
	err := ad.cfg.Cluster.Retry(ctx, func() error {
		once, err := ad.deleteOnce(ctx, name)
		found = found || once
		return err
	})
	switch {
	case err == nil && !found:
		return fmt.Errorf("%w: %q", topology.ErrUnknownGroup, name)
	case err != nil && found:
		return partlyDone(err)
	}
	return err
}

// deleteOnce is one attempt of DeleteGroup. found reports whether any broker had the group.
func (ad *Admin) deleteOnce(ctx context.Context, name string) (found bool, err error) {
	if err := ad.cfg.Cluster.CheckLeadersUp(); err != nil {
		return false, fmt.Errorf("delete group %q: %w", name, err)
	}
	err = ad.deleteLocal(ctx, name)
	found = err == nil
	if err != nil && !errors.Is(err, topology.ErrUnknownGroup) {
		return false, err
	}
	err = nil
	ad.cfg.Cluster.Broadcast(ctx, ad.cfg.Cluster.Sender(callDeleteGroup), name, func(peer topology.Ordinal, _ []byte, failed error) {
		switch {
		case failed == nil:
			found = true
		case !errors.Is(failed, topology.ErrUnknownGroup):
			err = fmt.Errorf("delete group %q at broker %d: %w", name, peer, failed)
		}
	})
	return found, err
}

// deleteLocal is DeleteGroup for the partitions that this broker leads.
func (ad *Admin) deleteLocal(ctx context.Context, name string) error {
	stored, err := ad.cfg.Store.List(ctx, name, true)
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
	if err != nil {
		return err
	}
	if len(stored) == 0 && !found {
		return fmt.Errorf("%w: %q", topology.ErrUnknownGroup, name)
	}
	if len(logs) == 0 {
		return nil
	}
	return ad.cfg.Store.Flush(ctx, logs)
}

func (ad *Admin) handleDeleteGroup(ctx context.Context, _ topology.Ordinal, name string) ([]byte, error) {
	if err := topology.CheckName("group", name); err != nil {
		return nil, err
	}
	return nil, ad.deleteLocal(ctx, name)
}
