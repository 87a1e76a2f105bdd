//go:build integration

package dlq_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

const (
	partitions   = 3 // one at each broker
	groupLetters = "/v1/groups/g/dead-letters"
	queueLetters = "/v1/queues/q/dead-letters"
	poll         = "POST /v1/consumer/poll?consumerId=c&wait=2s&ack="
)

// scene has a topic "t", which the group "g" and the queue "q" read. Its records have distinct values.
type scene struct {
	*nodetest.Cluster
	t       *testing.T
	api     *nodetest.API
	records int
}

func run(t *testing.T, brokers, perPartition int, test func(*scene)) {
	nodetest.Bubble(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, brokers)
		s := &scene{Cluster: c, t: t, api: c.API(t), records: partitions * perPartition}
		for _, topic := range []string{"t", "dlq.g", "dlq.q"} {
			c.Broker(0).Create(topic, partitions)
		}
		s.api.Want(http.StatusCreated, "PUT /v1/queues/q", `{"topics":["t"]}`)
		s.api.Want(http.StatusOK, "PATCH /v1/groups/g/config", `{"maxDeliveries":1}`)
		for p := range partitions {
			var records []client.Record
			for i := range perPartition {
				value := fmt.Append(nil, p*perPartition+i)
				records = append(records, client.Record{Key: value, Value: value})
			}
			c.Broker(0).Add("t", p, records...)
		}
		test(s)
	})
}

// consume polls until a poll is empty, and returns how often each value has arrived. With nack, the records fail.
func (s *scene) consume(nack bool) map[int]int {
	s.t.Helper()
	s.Running()[0].Join("g", "c", "t")
	api := s.api.At(s.Running()[0].URL)
	defer api.Want(http.StatusOK, "POST /v1/consumer/goodbye?consumerId=c", "")
	arrived := map[int]int{}
	for ack, emptyPolls := "none", 0; emptyPolls < 2; {
		r := api.Do(poll+ack, "", "Accept", "application/vnd.skein.records+json")
		if r.Status == http.StatusNoContent {
			emptyPolls++
			continue
		}
		for _, batch := range nodetest.Decode[[]struct{ Records []struct{ Value int } }](s.t, r) {
			for _, record := range batch.Records {
				arrived[record.Value]++
			}
		}
		ack = r.Header.Get("Skein-Poll-Id")
		if nack {
			api.Want(http.StatusNoContent, "POST /v1/consumer/nack?consumerId=c&ack="+ack, "")
		}
	}
	return arrived
}

// work is consume for the queue. settle is the path that settles its jobs.
func (s *scene) work(settle string) map[int]int {
	s.t.Helper()
	arrived := map[int]int{}
	for {
		r := s.api.Do("POST /v1/queues/q/receive?topic=t&maxRecords=100&wait=2s", "")
		if r.Status == http.StatusNoContent {
			return arrived
		}
		var receipts []string
		for _, job := range nodetest.Decode[[]struct {
			Value   int
			Receipt string
		}](s.t, r) {
			arrived[job.Value]++
			receipts = append(receipts, job.Receipt)
		}
		body, _ := json.Marshal(map[string]any{"receipts": receipts})
		s.api.Want(http.StatusNoContent, "POST /v1/queues/q/"+settle, string(body))
	}
}

// failAll makes every record a dead letter at path, and returns what receives their retries.
func (s *scene) failAll(path string) (receive func() map[int]int) {
	s.t.Helper()
	if path == groupLetters {
		s.consume(true)
		receive = func() map[int]int { return s.consume(false) }
	} else {
		s.work("nack?dead=true")
		receive = func() map[int]int { return s.work("ack") }
	}
	nodetest.Await(s.t, "the letters", func() bool { return s.count(path, "").Total == int64(s.records) })
	return receive
}

func (s *scene) count(path, query string) core.DeadLetterCounts {
	s.t.Helper()
	return nodetest.Decode[core.DeadLetterCounts](s.t, s.api.Want(http.StatusOK, "GET "+path+"/errors?"+query, ""))
}

// review returns the cursor of a dry run.
func (s *scene) review(path string) string {
	s.t.Helper()
	return nodetest.Decode[core.DeadLetterResult](s.t, s.api.Want(http.StatusOK, "POST "+path+"/retry?all=true&dryRun=true", "")).Start
}

// retry follows an action to its end, as a client does. It returns the sum of the responses and their number.
func (s *scene) retry(api *nodetest.API, path, cursor string) (sum core.DeadLetterResult, responses int) {
	for failures := 0; cursor != ""; {
		r, err := api.Try("POST "+path+"/retry?all=true&after="+cursor, "")
		var part core.DeadLetterResult
		if r.Status != http.StatusOK || json.Unmarshal([]byte(r.Body), &part) != nil {
			failures++
			if failures == 100 {
				s.t.Errorf("the retry keeps failing: %s, %v", r.Body, err)
				break
			}
			time.Sleep(time.Second)
			continue
		}
		sum.Add(part)
		responses++
		cursor = part.Next
	}
	return sum, responses
}

func (s *scene) wantEachOnce(arrived map[int]int) {
	s.t.Helper()
	if len(arrived) != s.records || slices.Max(slices.Collect(maps.Values(arrived))) != 1 {
		s.t.Errorf("want each of %d records once, got these counts: %v", s.records, arrived)
	}
}

func (s *scene) slowAll(oneWay time.Duration) {
	for i := range s.Size() {
		s.Slow(i, oneWay)
	}
}

func TestConcurrentRetriesResolveEachLetterOnce(t *testing.T) {
	for _, brokers := range []int{1, 3} {
		run(t, brokers, 4, func(s *scene) {
			for _, path := range []string{groupLetters, queueLetters} {
				receive := s.failAll(path)
				cursor := s.review(path)
				s.slowAll(5 * time.Millisecond)
				var results [3]core.DeadLetterResult
				var callers sync.WaitGroup
				for i := range results {
					callers.Go(func() { results[i], _ = s.retry(s.api.At(s.URL(i%brokers)), path, cursor) })
				}
				callers.Wait()
				if sum := results[0].Matched + results[1].Matched + results[2].Matched; sum != int64(s.records) {
					s.t.Errorf("%s: the callers have resolved %d letters, want %d", path, sum, s.records)
				}
				s.wantEachOnce(receive())
			}
			if letters := s.Broker(0).Count("dlq.g"); letters != 2*s.records {
				s.t.Errorf("dlq.g has %d records, want one marker for each of %d letters", letters, s.records)
			}
		})
	}
}

func TestSeekLosesNoRedelivery(t *testing.T) {
	for _, brokers := range []int{1, 3} {
		run(t, brokers, 2, func(s *scene) {
			receive := s.failAll(groupLetters)
			s.retry(s.api, groupLetters, s.review(groupLetters))
			for _, target := range []string{`"latest"`, `"shift","shift":0`, `"offset","offset":2`, `"time","time":"2200-01-01T00:00:00Z"`, `"shift","shift":-1`} {
				s.api.Want(http.StatusOK, "POST /v1/groups/g/seek", `{"topic":"t","to":`+target+`}`)
			}
			s.wantEachOnce(receive())
		})
	}
}

// Until 0.9.0, the CLI and the console wrote the markers of groups as ordinary records.
func TestClosedLettersAreCountedByTheirMarkers(t *testing.T) {
	run(t, 1, 2, func(s *scene) {
		s.failAll(groupLetters)
		list := nodetest.Decode[struct {
			Letters []struct{ Letter core.LetterLocation }
		}](s.t, s.api.Want(http.StatusOK, "GET "+groupLetters, ""))
		marked := list.Letters[0].Letter
		s.Broker(0).Add("dlq.g", int(marked.Partition), client.Record{Headers: []client.Header{
			{Name: "skein-dlq-group", Value: []byte("g")}, {Name: "skein-dlq-sent-back", Value: fmt.Append(nil, marked.Offset)},
		}})
		cursor := s.review(groupLetters)
		s.api.Want(http.StatusOK, fmt.Sprint("POST "+groupLetters+"/discard?letter=", marked, "&letter=", list.Letters[1].Letter), "")
		s.api.Want(http.StatusOK, fmt.Sprint("POST "+groupLetters+"/retry?letter=", list.Letters[2].Letter), "")
		for query, want := range map[string][3]int64{"": {3, 0, 0}, "closed=true": {3, 2, 1}, "closed=true&after=" + cursor: {3, 1, 1}} {
			counts := s.count(groupLetters, query)
			if got := [3]int64{counts.Total, counts.Retried, counts.Discarded}; got != want {
				s.t.Errorf("%q: open, retried and discarded are %v, want %v", query, got, want)
			}
		}
		if arrived := s.consume(false); len(arrived) != 1 {
			s.t.Errorf("these records have arrived, want one: %v", arrived)
		}
		s.api.Want(http.StatusNotFound, "GET /v1/groups/typo/dead-letters", "")
	})
}

func TestRetryContinuesAfterItsTimeLimit(t *testing.T) {
	integration.Simulation(t)
	run(t, 3, 30, func(s *scene) {
		for _, path := range []string{groupLetters, queueLetters} {
			receive := s.failAll(path)
			cursor := s.review(path)
			s.slowAll(150 * time.Millisecond)
			result, responses := s.retry(s.api, path, cursor)
			s.Network.Heal()
			if result.Retried != int64(s.records) || responses < 2 {
				s.t.Errorf("%s: %d responses report %d retries, want several and %d", path, responses, result.Retried, s.records)
			}
			s.wantEachOnce(receive())
		}
	})
}

// killDuring kills a broker while action runs, and waits for the action.
func (s *scene) killDuring(victim int, after time.Duration, action func()) {
	s.slowAll(50 * time.Millisecond)
	done := make(chan struct{})
	go func() {
		defer close(done)
		action()
	}()
	select {
	case <-done:
		s.t.Fatalf("the action took less than %v", after)
	case <-time.After(after):
	}
	s.Kill(victim)
	<-done
	s.Network.Heal()
	s.Stop(victim)
	s.Start(victim)
	s.AwaitSettled()
}

func TestRetrySurvivesTheLossOfABroker(t *testing.T) {
	integration.Simulation(t)
	for _, path := range []string{groupLetters, queueLetters} {
		for victim := range 3 {
			run(t, 3, 5, func(s *scene) {
				receive := s.failAll(path)
				cursor := s.review(path)
				s.killDuring(victim, 700*time.Millisecond, func() { s.retry(s.api, path, cursor) })
				if open := s.count(path, "").Total; open != 0 {
					s.t.Errorf("%s without broker %d: %d letters are still open", path, victim, open)
				}
				s.wantEachOnce(receive())
			})
		}
	}
}

func TestPurgeSurvivesTheLossOfABroker(t *testing.T) {
	integration.Simulation(t)
	for victim := range 3 {
		run(t, 3, 50, func(s *scene) {
			s.killDuring(victim, 330*time.Millisecond, func() {
				for range 100 {
					r, _ := s.api.Try("POST /v1/queues/q/purge", "")
					if r.Status == http.StatusOK {
						return
					}
					time.Sleep(time.Second)
				}
				s.t.Error("the purge keeps failing")
			})
			if arrived := s.work("ack"); len(arrived) > 0 {
				s.t.Errorf("without broker %d, these jobs have outlived a successful purge: %v", victim, arrived)
			}
		})
	}
}
