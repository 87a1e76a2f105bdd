package restore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/core/topology"
)

// A restore deletes none of its records (A22):
//
//  1. The plan gives a topic the limits that it followed in the source, where the target's are shorter.
//  2. The target counts the age of restored records from the creation of their topic.
//  3. Just before a topic opens, the run raises any limit that its records would exceed nonetheless.

func withoutRetention(c topology.TopicConfig) topology.TopicConfig {
	c.RetentionMS, c.RetentionBytes = new(int64(-1)), new(int64(-1))
	texts := maps.Clone(c.KafkaConfigs())
	delete(texts, "retention.ms")
	delete(texts, "retention.bytes")
	if c.Kafka = nil; len(texts) > 0 {
		c.Kafka = &texts
	}
	return c
}

// limitsOf returns the retention in effect at the first ready broker that reports it, or nil.
func limitsOf(ctx context.Context, client *apiclient.Client, brokers []topology.BrokerStatus) conf.Limits {
	for _, b := range brokers {
		if !b.Ready {
			continue
		}
		var survey topology.Survey
		if _, err := client.Call(ctx, http.MethodGet, fmt.Sprintf("/v1/brokers/%d", b.Ordinal), nil, &survey); err != nil {
			continue
		}
		if limits, err := conf.ParseLimits(survey.Settings); err == nil {
			return limits
		}
	}
	return nil
}

// keepRetention is step 1. A source without recorded limits counts as unlimited, and a target with
// unknown limits as shorter.
func (p *Plan) keepRetention(recorded *cut.Retention, target conf.Limits) {
	source := conf.Limits{conf.RetentionAge: conf.Unlimited, conf.RetentionBytes: conf.Unlimited}
	reason := "because the cut does not record the source's"
	if recorded != nil {
		source[conf.RetentionAge] = conf.NewLimit(recorded.MS)
		source[conf.RetentionBytes] = conf.NewLimit(recorded.Bytes)
		reason = "as in the source"
	}
	kept := map[conf.RetentionSetting]bool{}
	// keep returns the topic's setting, and the limit that then applies to it.
	keep := func(name conf.RetentionSetting, own *int64) (*int64, conf.Limit) {
		switch {
		case own != nil:
			return own, conf.NewLimit(*own)
		case target[name] >= source[name]:
			return nil, target[name]
		}
		kept[name] = true
		return new(source[name].TopicValue()), source[name]
	}
	for _, t := range p.pending() {
		if t.Config.Deletes() {
			t.Config.RetentionMS, t.maxAge = keep(conf.RetentionAge, t.Config.RetentionMS)
			t.Config.RetentionBytes, t.maxBytes = keep(conf.RetentionBytes, t.Config.RetentionBytes)
		}
	}
	for _, name := range conf.RetentionSettings {
		if kept[name] {
			p.Notes = append(p.Notes, fmt.Sprintf("Topics that followed %s get their own limit, %s, %s. To change it, use 'broker topics config'.",
				name, name.Format(source[name]), reason))
		}
	}
}

// keepBackupRetention lets a cluster that replaces the source keep its backups for as long.
func (p *Plan) keepBackupRetention(recorded *cut.Retention, target Target) {
	const name = conf.BackupRetention
	if p.Partial || recorded == nil || conf.Limit(recorded.BackupMS) <= target.Limits[name] {
		return
	}
	period := name.Format(conf.Limit(recorded.BackupMS))
	p.backupRetentionMS = recorded.BackupMS
	p.Notes = append(p.Notes, fmt.Sprintf("This cluster's %s becomes %s, as in the source, unless all of its brokers set one.", name, period))
}

var errSizeUnknown = errors.New("the leader has not reported the size of the partition")

// fitRetention is step 3.
func (r *Run) fitRetention(ctx context.Context, t *restoring) error {
	if !t.Config.Deletes() {
		return nil
	}
	// A slow or resumed restore may have used up most of the time that step 2 grants.
	elapsed := conf.Limit(time.Since(t.created.Created).Milliseconds())
	if elapsed > t.maxAge/2 {
		if err := r.raiseLimit(ctx, t, "retentionMs", conf.RetentionAge, t.maxAge+elapsed); err != nil {
			return err
		}
	}
	if t.maxBytes == conf.Unlimited {
		return nil
	}

	// The source's partitions may have exceeded their limit, because retention removes whole segments.
	info, _, err := r.Client.Topic(ctx, t.Name)
	if err != nil {
		return err
	}
	var largest conf.Limit
	for _, l := range info.Logs {
		if l.SizeUnknown {
			return fmt.Errorf("%s/%d: %w", t.Name, l.Partition, errSizeUnknown)
		}
		largest = max(largest, conf.Limit(l.Bytes))
	}
	if largest <= t.maxBytes {
		return nil
	}
	return r.raiseLimit(ctx, t, "retentionBytes", conf.RetentionBytes, largest)
}

func (r *Run) raiseLimit(ctx context.Context, t *restoring, field string, name conf.RetentionSetting, to conf.Limit) error {
	if _, err := r.Client.UpdateTopic(ctx, t.Name, 0, map[string]any{field: to.TopicValue()}); err != nil {
		return err
	}
	r.Warn(fmt.Sprintf("topic %s now has a %s of %s, so that it keeps the restored records", t.Name, field, name.Format(to)))
	return nil
}
