package replication

import (
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/topology"
)

// T3, O2: a topic was deleted while a chunk of it was under way, so one replica has stored what the others refused, and nobody can
// copy that any more. The range must be decided all the same, with all its other logs.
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

// T3, O2: a decision waits for who holds what was acknowledged. Of a deleted topic that is nobody, so it is not told.
func TestT3NothingAcknowledgedIsMissedOfADeletedTopic(t *testing.T) {
	c := three(t)
	late := c.brokers[2]
	late.stalled = true
	c.append(0, 1, 0).open(t)
	c.run()
	c.tick(200 * time.Millisecond) // the heartbeat tells that it is on a majority
	late.stalled, late.fails[testLog(0)] = false, topology.ErrUnknownTopic
	late.topics[testTopic] = TopicDeleted
	c.run()
	late.step(SealAsked{Gen: c.generation(1, 0), Ballot: topology.Ballot{Round: 1}})
	c.run()
	if len(late.sealed) != 1 || len(late.sealed[0].States) != 1 {
		t.Fatalf("%+v", late.sealed)
	}
	if st := late.sealed[0].States[0]; st.End != 0 || st.HighWatermark != 0 {
		t.Errorf("nothing is held, and told is %+v", st)
	}
}

// T3, O2: a decision does not name the logs of deleted topics. Who has not heard of the deletion keeps them until it has: there is
// nothing to cut, and nothing that holds up the next generation.
func TestT3DecisionWithoutADeletedTopic(t *testing.T) {
	nodes, g := startLed(t)
	nodes[0].mustWrite(t, 1, 0)
	eventually(t, "the record and its high watermark", func() bool {
		return nodes[1].store.HighWatermark(testLog(0)) == 1 && nodes[1].store.Info(testLog(0)).End == 1
	})
	next := nodeGeneration(nodes, 2, 1)
	done := nodes[1].cut(&topology.Decision{Closes: []topology.GenerationID{g.ID()}, Next: []topology.Generation{next}}, nil)
	if end := nodes[1].store.Info(testLog(0)).End; len(done.Failed) > 0 || end != 1 {
		t.Errorf("%v cannot be cut, and the log ends at %d", done.Failed, end)
	}
}

// T3, P3: a topic was deleted while a follower was away that has a part of it. There is nothing to bring it up with, and nothing that
// it misses: it is in step, and its leader does not look for that for ever.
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
	if s := leader.core.order[0].status(c.now).Followers[1]; !s.InStep || s.Lag > 0 {
		t.Errorf("the follower that was away: %+v", s)
	}
	if leader.reads > 2 { // once each time that it is told what the follower holds
		t.Errorf("the leader looked %d times for what is gone", leader.reads)
	}
}

// P3: a leader whose own disk ends before what a follower lacks, as when it was damaged, does not look for it all the time.
func TestP3WhatTheLeaderLacksItself(t *testing.T) {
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

// T3: a generation lets go of the topics that are deleted while it lasts, and does not tell of them when it is closed. Those that the
// decision before it names are told of as gone, so that the next one can leave them out.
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
		b.step(SealAsked{Gen: c.generation(1, 0), Ballot: topology.Ballot{Round: 1}})
		c.run()
		if st := b.sealed[0].States; len(st) != 1 || st[0].Log != testLog(1) || !st[0].Gone {
			t.Errorf("broker %d tells of %+v", b.ordinal, st)
		}
	}
}
