// Package sim runs whole clusters in virtual time, from a seed. Each broker has the real ownership.Machine, the real
// replication.Core and the real data.Store on a file system in memory; what the runners, package interbroker and package
// localdb do around them is done here by twins that are told by the seed when to be slow, to lose, to repeat, to break and
// to crash. Everything happens in one goroutine, in the order of one queue of events: no clock, no schedule and no order of
// a map decides anything, so a seed that fails can be run again, and is, with its trace.
//
// "go test -tags integration ./test/sim" runs the stories, the mutations and fixed seeds. It also takes:
//
//	-run TestSeeds -seed 1000000 -seeds 20000    that many seeds, from that one on
//	-run TestSeeds -seed 4711 -lines 2000        one seed, with the end of its trace
//	-run TestEffectHashes -hashes /tmp/before    compares the effects of package ownership across a change
//
// # What can happen
//
// Calls and their answers are lost, late, reordered and repeated. Connections for data keep their order, stall and break; a
// part of what was on the way still arrives, and each end notices in its own time. Links are cut one way, both ways, or all
// of one broker's. Processes are killed, also between two effects of one step; machines lose their power, also in the middle
// of a step of the disk, and forget what was not synced; processes stand still while their clocks go on. Clocks differ
// and drift by a percent. Disks are slow, fail, are lost and replaced by empty ones, and by copies from before. Brokers
// say goodbye and return. In some runs most commits and digests are lost and acceptances come late; in some all messages
// take the form they have on the wire; in some batches are acknowledged from the page cache. At most a minority of
// the disks of a generation is lost between two repairs, as P7 promises nothing beyond that.
//
// In TestScaleSeeds N changes all the time, up and down, by one and by many, back again half-way, and from and to one broker: each
// broker hears of it in its own time, new ones start, with an empty disk or the one they left with, and those that are to
// leave go when nobody needs them (O10) and what they hold is elsewhere (P6).
//
// In half of the runs a topic is created, grown, deleted and re-created under load, and each broker learns of a deletion in its
// own time. Writers then also pipeline their batches and send malformed ones, so group commits mix accepted and rejected batches.
//
// Repair chooses its sources and gives up by the real policy. In random runs, an operator declares the destroyed disks lost,
// which also resumes a range that has lost its majority (O17).
//
// TestP21RetentionSeeds applies age and size limits while copies stay unfinished. After every event, no replica starts above a
// record that is within the limits, and in the end the limits apply before repair has finished.
//
// TestPlanSeeds builds the real status from the brokers' state, under lasting faults. It carries out each restart that the
// plan approves, and compares each report of full replication with the disks.
//
// TestPlacementSeeds also loses whole zones, and moves brokers between zones. TestStoredRingSeeds starts five
// brokers from a stored history with one range each, which they place again.
//
// # What must hold
//
//   - At most one decision closes a generation, all that hear of it hear the same, with the same ends, and versions grow
//     (O1 to O3, O16).
//   - Decided ends never go back, never lie below what was acknowledged or shown, and are durable at a majority (O2, F5, F9).
//   - At most one generation of a range is open at a majority of its replicas, and at most one broker has a lease (O15, P8).
//   - A high watermark is never above what a majority holds (P1), whatever was shown at an offset once is shown there for
//     ever by everybody, nothing stands twice, and nothing that was refused stands anywhere (P4, P7).
//   - What a disk told to be durable is there after a restart (P5).
//   - No broker declares an offset lost while any disk holds its record, and every gap is filled or declared lost (P4).
//   - A writer's records stand in the order in which they were acknowledged, and pipelined batches in the order sent.
//   - Every group commit gets its outcome, and in the end no broker stores a deleted topic (T3).
//   - When faults stop: every range takes a write within 20 seconds, every replica has everything within 30 more, nothing is
//     decided any more (no duels), and each acknowledged record is read from each replica at its offset.
//
// Where N changes also:
//
//   - What a decision makes covers exactly what it closes, parents are connected, and open generations cover the ring at any time.
//   - In the end the ring is that of N: natural ranges and leaders, replicas out of 0..N-1, and the decommissioning brokers are gone.
//
// # Scenarios of docs/internals/design.md
//
// Where each is tested. "Seeds" are the invariants above under
// chance; a mutation in brackets is the same rule broken on purpose, which the seeds find.
//
//	F1.1 acked data and a new disk       TestF1NewDiskDoesNotVoteAwayWhatTheOldOneHeld, TestF2LeaderWithANewDiskDoesNotLead [diskIgnored]
//	F1.2 two decisions, one lost disk    seeds [diskIgnored]; ownership TestF1NewDiskDoesNotVote
//	F1.3 forgotten seal                  TestF1NewDiskTakesNothingInTheOldGeneration
//	F1.4 two pods with one ordinal       ownership TestF1LeaderNamesTheNewDisk, TestO12Admit
//	F1   restored copies                 TestO12RestoredCopy, seeds [oldCopyTaken]; ownership TestF1RestoredCopyStaysRefused
//	F2   one run leads                   TestF2RestartedLeaderOpensTheNextGeneration, TestF2LeaderWithANewDiskDoesNotLead [runIgnored]
//	F3   lower over higher ballot        TestF3LateAcceptOfALowerBallot [acceptLower]
//	F4   an offset given twice           TestF4WritesOfTheLeaderFail [offsetTwice]; replication TestP1F4AnOffsetIsGivenOnce
//	F5   nothing written in a generation TestF5NothingIsWrittenInAGeneration [beginForgotten]
//	F6   joint decisions                 TestF6LateJoin, TestScaleSeeds [jointIgnored, jointHalfKept]; ownership TestF6…, TestO10…
//	F7   genesis                         TestO11GenesisWaitsForAll, TestO11GenesisIsFinishedByAnother; ownership TestF7Genesis and others
//	F8   what a seal covers              seeds [noSeal, sealLate, ackUnstored]; replication TestO1F8SealWaitsForWhatIsInFlight
//	F9   copy above the high watermark   TestF9WhatOnlyTheOldLeaderHoldsIsCopied [noCopy]
//	F10  flush=interval                  TestF10SeedsWithFlushInterval, TestO21BlackoutSeeds; replication TestP5SealFlushes
//	F11  identity of topics              package topics; replication TestP2… (unknown topics are learned here too)
//	F12  versions                        seeds; ownership TestF12Versions
//	F13  unknown generations             TestF13FrameOfAGenerationThatIsNotKnown; ownership TestF13ParentsFirst
//	F14  positions                       package consuming
//	F15  idempotence                     package producing
//	F16  N = 2, disks replaced for good  TestF16TwoBrokers, seeds with two brokers; ownership TestF16SurvivorOfTwo
//	F17  retention                       TestP21RetentionSeeds, TestP9ConfirmedStartIsDecided
//	F18  copies that leave               TestO10DecommissioningBrokersDrain, TestP6RemovedBrokers… [leavesWithRecords], TestScaleSeeds [leavesNamed]
//	F19  N is not agreed                 TestO9ChangesItsMind, TestScaleSeeds; ownership TestF19StaleSize, TestR4SizeGoesByEpoch
//	F20  lease                           TestF20ReturnWhileTheLeaderIsCutOff, TestF20TwoGoodbyes [leaseFromReceipt, pollsAtOnce]
//	F21  facts of storage                seeds with failing disks, TestP4CutFails [persistUnsynced, ackUnstored]; package data
//	F22  liveness                        TestF22DataPortBlocked, TestF22OneWrongSuspicion, the end of every run
//	F23  ballots                         ownership TestF23EqualBallot, TestF23RoundsGrow
//	F24  expected offset                 replication TestP2F24ExpectedAcknowledges [gapCounted]
//
// The forced path (O17) is TestO17RecoverFromAMinority.
//
// # Kafka groups
//
// TestKafkaGroupSeeds runs the real group coordinator on a simulated log, under the same faults. No
// acknowledged commit goes back, a generation has one assignment that includes all its members, and
// all members converge once the faults stop.
//
// # Mutations
//
// mutation_test.go lists the rules that are broken on purpose, in what goes in and out of the cores: promises that are not
// kept, seals that are skipped, copies that are left out, and so on. TestMutationsAreFound runs each until the simulator
// notices, within some hundred seeds.
//
// # What the twins do not show
//
// The runners, the wire protocol, the listener of producers and consumers are tested where they live. A disk that fills up,
// the topic log and producer sequences do not happen here.
package sim
