package client

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"
)

// otherSeekGrace lets another member finish its seek before this one registers.
const otherSeekGrace = time.Second

// applyStartTime moves the group to ConsumerConfig.StartTime in the topics to which it is new.
func (k *Consumer) applyStartTime(ctx context.Context) error {
	if k.cfg.StartTime.IsZero() {
		return nil
	}
	for _, topic := range k.cfg.Topics {
		err := k.seekIfNew(ctx, topic, false)
		if isStatus(err, http.StatusConflict) { // the group has members, which may just have made this seek
			err = k.seekIfNew(ctx, topic, true)
		}
		if err != nil && !isStatus(err, http.StatusNotFound) { // a topic that is created later is read whole
			return fmt.Errorf("client: apply StartTime to %s: %w", topic, err)
		}
		delete(k.sought, topic)
	}
	return nil
}

func (k *Consumer) seekIfNew(ctx context.Context, topic string, force bool) error {
	seek := func(dryRun bool) (*response, error) {
		body := map[string]any{"topic": topic, "to": "time", "time": k.cfg.StartTime.UTC().Format(time.RFC3339Nano), "dryRun": dryRun, "force": force}
		return k.c.send(ctx, anySeed, jsonCall(http.MethodPost, k.groupPath()+"/seek", body))
	}
	res, err := seek(true)
	if err != nil {
		return err
	}
	var preview struct {
		Positions []struct {
			From *int64
			To   int64
		}
	}
	if err := json.Unmarshal(res.body, &preview); err != nil {
		return err
	}

	missing := 0
	for _, change := range preview.Positions {
		if change.From == nil {
			missing++
		} else if *change.From != change.To {
			return nil
		}
	}
	if missing == 0 {
		return nil
	}

	// Offsets that equal their targets are from a seek that is half done, or from a group that had caught
	// up. A seek would make that group skip the records of its other partitions.
	hasOffsets := missing < len(preview.Positions)
	if hasOffsets && !k.sought[topic] {
		return pause(ctx, otherSeekGrace)
	}
	k.sought[topic] = true
	_, err = seek(false)
	return err
}
