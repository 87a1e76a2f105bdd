package replication

import (
	"errors"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// T3: a topic is deleted while its batches are in flight.
func TestT3TopicIsDeleted(t *testing.T) {
	c := three(t)
	c.brokers[0].fails[testLog(0)] = topology.ErrUnknownTopic
	o := c.append(0, 1, 0, 1)
	c.brokers[0].busy()
	c.run()
	if !errors.Is(o.errs[0], topology.ErrUnknownTopic) || o.errs[1] != nil {
		t.Fatalf("%v", o.errs)
	}
	if _, ok := note[CannotWrite](c.brokers[0]); ok {
		t.Error("a deleted topic stops the generation")
	}
	c.append(0, 1, 0).is(t, topology.ErrUnknownTopic)
	p := c.append(0, 1, 1)
	c.run()
	p.ok(t)
}

// T3: batches of a deleted topic do not recreate its log.
func TestT3DeletedTopicIsNotMade(t *testing.T) {
	c := three(t)
	c.brokers[1].topics[testTopic] = TopicDeleted
	c.append(0, 1, 0)
	c.run()
	if len(c.brokers[1].logs) > 0 {
		t.Error("a message made a log")
	}
	if _, ok := note[Learn](c.brokers[1]); ok {
		t.Error("it asks for a topic that it knows deleted")
	}
}

// T3, O2: a topic is deleted while a batch is in flight, so one replica has a batch that the others
// rejected and cannot fetch. The range must still reach a decision.
func TestT3DecisionNeedsNothingOfADeletedTopic(t *testing.T) {
	nodes := startNodes(t, 3)
	g := nodeGeneration(nodes, 1, 0)
	cut := dial(nodes[0], nodes[1])
	for _, n := range nodes {
		n.Open(g, nil, time.Time{})
	}
	eventually(t, "broker 0 leads", nodes[0].leads)
	nodes[0].mustWrite(t, 1, 0)
	cut()
	for _, n := range nodes {
		if err := n.store.DropTopic(testTopic); err != nil {
			t.Fatal(err)
		}
		n.knows.Store(1)
	}
	b := topology.Ballot{Round: 1, Ordinal: 2}
	nodes[2].Seal(g, b)
	if s := <-nodes[2].sealed; s.Err != nil {
		t.Fatal(s.Err)
	}
	nodes[2].Fetch(g, b, []topology.Piece{{Log: testLog(0), Layout: testPartitions, From: 0, To: 1, Source: 1}})
	if err := <-nodes[2].fetched; err != nil {
		t.Errorf("nobody can close the generation: %v", err)
	}
}

// T3, O2: a decision waits for a replica with the committed records. None has those of a deleted
// topic, so a promise does not report them.
func TestT3NothingAcknowledgedIsMissedOfADeletedTopic(t *testing.T) {
	c := three(t)
	late := c.brokers[2]
	late.stalled = true
	c.append(0, 1, 0).open(t)
	c.run()
	c.tick(200 * time.Millisecond) // the heartbeat carries the high watermark
	late.stalled, late.fails[testLog(0)] = false, topology.ErrUnknownTopic
	late.topics[testTopic] = TopicDeleted
	c.run()
	late.step(SealRequested{Gen: c.generation(1, 0), Ballot: topology.Ballot{Round: 1}})
	c.run()
	if len(late.sealed) != 1 || len(late.sealed[0].States) != 1 {
		t.Fatalf("%+v", late.sealed)
	}
	if st := late.sealed[0].States[0]; st.End != 0 || st.HighWatermark != 0 {
		t.Errorf("nothing is held, and told is %+v", st)
	}
}

// T3, O2: a decision omits the logs of deleted topics. A replica that missed the deletion keeps them:
// it truncates nothing, and the next generation opens.
func TestT3DecisionWithoutADeletedTopic(t *testing.T) {
	nodes, g := startLed(t)
	nodes[0].mustWrite(t, 1, 0)
	eventually(t, "the record and its high watermark", func() bool {
		return nodes[1].store.HighWatermark(testLog(0)) == 1 && nodes[1].store.Info(testLog(0)).End == 1
	})
	next := nodeGeneration(nodes, 2, 1)
	done := nodes[1].local.truncate(&Truncate{Decision: topology.Decision{Closes: []topology.GenerationID{g.ID()}, Next: []topology.Generation{next}}})
	if end := nodes[1].store.Info(testLog(0)).End; len(done.Failed) > 0 || end != 1 {
		t.Errorf("%v cannot be cut, and the log ends at %d", done.Failed, end)
	}
}

// T3, P3: a topic is deleted while a follower with a part of it is down. The follower returns in sync,
// and its leader does not keep reading for it.
func TestT3FollowerThatMissedTheDeletion(t *testing.T) {
	c := three(t)
	c.append(0, 1, 0)
	c.run()
	leader, late := c.brokers[0], c.brokers[2]
	c.disconnect(leader, late)
	c.append(0, 1, 0)
	c.run()
	leader.topics[testTopic] = TopicDeleted
	delete(leader.logs, testLog(0))
	c.connect(leader, late)
	c.run()
	c.tick(time.Second)
	if s := leader.core.gens.sorted[0].status(c.now).Followers[1]; !s.InSync || s.Lag > 0 {
		t.Errorf("the follower that was away: %+v", s)
	}
	if leader.reads > 2 { // once for each Ends
		t.Errorf("the leader looked %d times for what is gone", leader.reads)
	}
}

// P3: a leader whose local log lacks the records that a follower needs does not retry the read
// continuously.
func TestP3LeaderLacksTheRecords(t *testing.T) {
	c := three(t)
	c.append(0, 1, 0)
	c.run()
	leader, late := c.brokers[0], c.brokers[2]
	c.disconnect(leader, late)
	c.append(0, 1, 0)
	c.run()
	delete(leader.logs, testLog(0))
	c.connect(leader, late)
	c.run()
	c.tick(5 * time.Second)
	if leader.reads < 2 || leader.reads > 20 {
		t.Errorf("it looked %d times in 5 s", leader.reads)
	}
}

// T3: a generation drops deleted topics and omits them from its promise. It reports those that the
// previous decision names as gone, so that the next one can omit them.
func TestT3DeletedTopicsAreForgotten(t *testing.T) {
	c := newCluster(t, 3)
	c.connectAll()
	c.open(c.generation(1, 0), topology.LogEnd{Log: testLog(1), Layout: testPartitions, End: 0})
	o := c.append(0, 1, 0, 1, 2)
	c.run()
	o.ok(t)
	for _, b := range c.brokers {
		b.topics[testTopic] = TopicDeleted
	}
	c.tick(2 * time.Minute)
	c.append(0, 1, 0).is(t, topology.ErrUnknownTopic)
	for _, b := range c.brokers {
		b.step(SealRequested{Gen: c.generation(1, 0), Ballot: topology.Ballot{Round: 1}})
		c.run()
		if st := b.sealed[0].States; len(st) != 1 || st[0].Log != testLog(1) || !st[0].Gone {
			t.Errorf("broker %d tells of %+v", b.ordinal, st)
		}
	}
}

// T3: a follower rejects the batches that it missed of a deleted topic. The leader stops sending them,
// and does not count them as lag.
func TestT3MissedBatchesOfADeletedTopic(t *testing.T) {
	c := three(t)
	leader, away := c.brokers[0], c.brokers[2]
	c.disconnect(leader, away)
	o := c.append(0, 1, 0)
	c.run()
	o.ok(t)
	for _, b := range c.brokers {
		b.topics[testTopic] = TopicDeleted
	}
	c.connect(leader, away)
	c.connect(away, leader)
	c.tick(2 * time.Second)
	sent := leader.sent
	c.tick(2 * time.Second)
	if n := leader.sent - sent; n > 100 { // heartbeats
		t.Errorf("%d messages in 2 s", n)
	}
	s := leader.core.gens.sorted[0].status(c.now)
	if s.Behind != 0 || s.Followers[0].Lag != 0 || s.Followers[1].Lag != 0 || !s.Followers[1].InSync {
		t.Errorf("%+v", s)
	}
}
