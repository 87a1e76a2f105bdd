//go:build integration

package health

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/data/vfs"
	"github.com/skeinmq/skein/internal/node"
)

// diskNuisances returns the nuisances that use up disk space.
func diskNuisances() []nuisance {
	return []nuisance{
		otherFilesOnOneDisk(),
		reminderKeepsItsTopic(),
		deadLettersFillTheDisk("group", rejectAsAGroup),
		deadLettersFillTheDisk("queue", rejectAndDiscardAsAQueue),
	}
}

const (
	smallDisk        = 16 << 20
	largeRecordBytes = 256 << 10
	shortRetention   = `{"retentionMs":2000}`
)

// noise does not compress.
var noise = sync.OnceValue(func() string {
	bytes := make([]byte, largeRecordBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(bytes)
	return string(bytes)
})

func (p *process) writeLarge(topic string) error {
	_, err := send(p.api, "POST /v1/topic/"+topic+"/messages", noise(), "Content-Type", "application/octet-stream")
	return err
}

// keepWritingLarge writes 512 KiB a second, and less after a failure. It returns the latest failure.
func (p *process) keepWritingLarge(topic string) (lastFailure func() string) {
	var mu sync.Mutex
	var failure string
	p.run(func() {
		for pause := time.Duration(0); wait.Sleep(p.ctx, pause); {
			pause = time.Second / 2
			if err := p.writeLarge(topic); err != nil {
				mu.Lock()
				failure = err.Error()
				mu.Unlock()
				pause = 2 * time.Second
			}
		}
	})
	return func() string {
		mu.Lock()
		defer mu.Unlock()
		return failure
	}
}

// withSmallJournals sizes the journals for smallDisk. Those for the real disk would fill it.
func (st *stage) withSmallJournals() {
	st.configure = append(st.configure, func(cfg *node.Config) {
		if cfg.FS == nil {
			cfg.FS = smallFS{}
		}
	})
}

type smallFS struct{ vfs.OS }

func (smallFS) Space(string) (vfs.Space, error) {
	return vfs.Space{Total: smallDisk, Free: smallDisk}, nil
}

// useSmallDisks leaves smallDisk bytes free on each disk. Other files take twice as much, so that the
// brokers find a disk short a few seconds before it is full.
func (s *scene) useSmallDisks() {
	for i := range s.Size() {
		s.Machine(i).SetOtherFiles(2 * smallDisk)
		s.Machine(i).SetFreeSpace(smallDisk)
	}
}

// fillWithOtherFiles gives 96% of a disk to other programs.
func (s *scene) fillWithOtherFiles(broker int) {
	s.Machine(broker).SetOtherFiles(960 << 20)
	s.Machine(broker).SetFreeSpace(40 << 20)
}

// hasNoShortDisk checks that the status has cleared.
func hasNoShortDisk(s *scene) error {
	r, err := send(s.operator, "GET /v1/cluster", "")
	if err == nil && strings.Contains(r.Body, "disk space") {
		return fmt.Errorf("the status still shows a short disk: %s", r.Body)
	}
	return err
}

// otherFilesOnOneDisk make it short, while the bystanders' topic has jobs that are delayed beyond its retention.
func otherFilesOnOneDisk() nuisance {
	return nuisance{
		name:    "other-files-on-one-disk",
		brokers: 3,
		uses:    []string{usesDisk, usesQuorum},
		start: func(s *scene) {
			s.do("PATCH /v1/topics/"+tasksTopic, `{"config":`+shortRetention+`}`)
			for partition := range sharedPartitions {
				s.enqueue(`"reminder"`, fmt.Sprint("delay=30d&partition=", partition))
			}
			s.fillWithOtherFiles(victim)
		},
		lasts:    20 * time.Second,
		named:    shows("GET /v1/cluster", "disk space"),
		cure:     func(s *scene) { s.Machine(victim).SetFreeSpace(1 << 40) },
		caughtUp: hasNoShortDisk,
	}
}

// reminderKeepsItsTopic is a job that is due in a year, and keeps all later records of a busy topic.
// They must leave space for a neighbor's burst of a sixth of the disk.
func reminderKeepsItsTopic() nuisance {
	const topic = "reminders"
	var producer *process
	var lastFailure func() string
	var id string
	return nuisance{
		name:  "reminder-keeps-its-topic",
		uses:  []string{usesDisk},
		setup: (*stage).withSmallJournals,
		prepare: func(s *scene) {
			for broker := range s.Size() {
				s.Machine(broker).SetFreeSpace(smallDisk)
			}
		},
		start: func(s *scene) {
			s.do("POST /v1/topics", `{"name":"`+topic+`","partitions":1,"config":`+shortRetention+`}`)
			s.do("PUT /v1/queues/"+topic, `{"topics":["`+topic+`"]}`)
			id = s.enqueueOn(topic, `"reminder"`, "delay=365d")
			producer = s.newProcess()
			lastFailure = producer.keepWritingLarge(topic)
			s.expect("the topic to stop", func(*scene) error { return contains("the error", lastFailure(), "status 507") })
			s.do("POST /v1/topics", `{"name":"neighbor","partitions":1}`)
			for range smallDisk / 6 / largeRecordBytes {
				s.do("POST /v1/topic/neighbor/messages", noise(), "Content-Type", "application/octet-stream")
			}
		},
		named: func(s *scene) error {
			namesJob := shows("GET /v1/topics/"+topic+"/retention", `"job":"`+topic+`:0:0"`)
			return errors.Join(contains("the error", lastFailure(), "unfinished jobs"), namesJob(s))
		},
		cure: func(s *scene) {
			producer.kill()
			s.cancelJob(topic, id)
			s.do("POST /v1/queues/"+topic+"/purge", "")
		},
		caughtUp: func(s *scene) error { return s.newProcess().writeLarge(topic) },
	}
}

// deadLettersFillTheDisk has a consumer that dead-letters every record of a busy topic.
func deadLettersFillTheDisk(kind string, reject func(p *process, name string)) nuisance {
	name := "failing-" + kind // of the topic, and of its group or queue
	var app *process
	return nuisance{
		name:    "dead-letters-of-a-" + kind,
		uses:    []string{usesDisk},
		setup:   (*stage).withSmallJournals,
		prepare: (*scene).useSmallDisks,
		start: func(s *scene) {
			s.do("POST /v1/topics", `{"name":"`+name+`","partitions":1,"config":`+shortRetention+`}`)
			app = s.newProcess()
			reject(app, name)
			app.keepWritingLarge(name)
		},
		lasts: 30 * time.Second,
		named: shows("GET /v1/cluster", "disk space", "dlq."+name),
		cure: func(s *scene) {
			app.kill()
			s.do("PATCH /v1/topics/dlq."+name, `{"config":`+shortRetention+`}`)
		},
		caughtUp: hasNoShortDisk,
	}
}

func rejectAsAGroup(p *process, name string) {
	c := p.client(client.Config{})
	cfg := client.ConsumerConfig{Group: name, Topics: []string{name}, MaxAttempts: 1}
	p.run(func() {
		_ = c.Consume(p.ctx, cfg, func(context.Context, *client.Record) error { return errors.New("invalid") })
	})
}

func rejectAndDiscardAsAQueue(p *process, name string) {
	c := p.client(client.Config{})
	p.run(func() {
		_ = c.Work(p.ctx, client.WorkConfig{Queue: name, Topic: name}, func(ctx context.Context, job *client.Job) error {
			return job.DeadLetter(ctx, "invalid")
		})
	})
	p.run(func() {
		for wait.Sleep(p.ctx, 5*time.Second) {
			_, _ = c.DiscardDeadLetters(p.ctx, name, client.DeadLetterAction{All: true})
		}
	})
}
