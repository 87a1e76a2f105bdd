//go:build kafka

package restore

import (
	"encoding/base64"
	"fmt"
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kgo"
)

const stages = 3

func basic(user, password string) []string {
	return []string{"Authorization", "Basic " + base64.StdEncoding.EncodeToString([]byte(user+":"+password))}
}

func clerk(stage int) (user, password string) {
	return fmt.Sprint("clerk", stage), fmt.Sprint("the password of clerk ", stage)
}

func schemaOf(stage int) string {
	return fmt.Sprintf(`{"type":"fixed","name":"stage%d","size":%d}`, stage, stage+1)
}

// enterStage replaces the clerk, deletes a key, overwrites another and registers a schema, whose id
// it returns.
func (c cluster) enterStage(stage int) (schemaID int) {
	t, b, admin := c.t, c.any(), basic("admin", adminPassword)
	user, password := clerk(stage)
	b.Must(t, http.StatusNoContent, "PUT", harness.AdminPort, "/v1/users/"+user, fmt.Sprintf(`{"password":%q}`, password), admin...)
	b.Must(t, http.StatusNoContent, "POST", harness.AdminPort, "/v1/acls",
		fmt.Sprintf(`{"acls":[{"principal":%q,"resource":"topic","name":%q,"operation":"read"}]}`, user, ledger), admin...)
	profiles := []*kgo.Record{{Key: []byte("stage"), Value: encode(stage)}, {Key: fmt.Append(nil, "key", stage)}}
	if previous, _ := clerk(stage - 1); stage > 0 {
		b.Must(t, http.StatusNoContent, "DELETE", harness.AdminPort, "/v1/users/"+previous, "", admin...)
	} else {
		b.CreateTopic(t, "profiles", 2, `{"cleanupPolicy":"compact","deleteRetentionMs":1,"segmentMs":1000}`)
		for i := range stages + 1 {
			profiles = slices.Insert(profiles, 0, &kgo.Record{Key: fmt.Append(nil, "key", i), Value: encode(i)})
		}
	}
	must(t, c.kafkaClient(kgo.DefaultProduceTopic("profiles")).ProduceSync(t.Context(), profiles...).FirstErr())
	var registered struct{ ID int }
	b.MustJSON(t, &registered, "POST", harness.AdminPort, "/registry/subjects/"+user+"/versions", fmt.Sprintf(`{"schema":%q}`, schemaOf(stage)), admin...)
	return registered.ID
}

// checkStage checks that c has the changes of enterStage up to a stage, and no later ones.
func (c cluster) checkStage(stage int, schemaIDs []int) {
	t, b := c.t, c.any()
	want := map[string]string{`"stage"`: fmt.Sprint(stage)}
	for i := range stages {
		ledgerStatus, ordersStatus, schemaStatus := http.StatusUnauthorized, http.StatusUnauthorized, http.StatusOK
		if i == stage {
			ledgerStatus, ordersStatus = http.StatusOK, http.StatusForbidden
		} else if i > stage {
			schemaStatus = http.StatusNotFound
		}
		b.Must(t, ledgerStatus, "GET", harness.AdminPort, "/v1/topics/"+ledger, "", basic(clerk(i))...)
		b.Must(t, ordersStatus, "GET", harness.AdminPort, "/v1/topics/"+viaHTTP, "", basic(clerk(i))...)
		schema := b.Must(t, schemaStatus, "GET", harness.AdminPort, fmt.Sprint("/registry/schemas/ids/", schemaIDs[i]), "", basic("admin", adminPassword)...)
		if i <= stage && !strings.Contains(schema.Body, fmt.Sprint("stage", i)) {
			t.Errorf("schema %d is %s", schemaIDs[i], schema.Body)
		}
		if i >= stage {
			want[fmt.Sprintf(`"key%d"`, i+1)] = fmt.Sprint(i + 1)
		}
	}
	got := map[string]string{}
	for _, r := range slices.Concat(b.ReadAll(t, "profiles", 2)...) {
		if got[string(r.Key)] = string(r.Value); r.Value == nil || string(r.Value) == "null" {
			delete(got, string(r.Key))
		}
	}
	if !maps.Equal(got, want) {
		t.Errorf("profiles %v, want %v", got, want)
	}
}

// All disks are destroyed under transactional load. Three cuts are restored into clusters of other
// sizes. Only the last of them has a store, the same one.
func TestLossOfAllDisks(t *testing.T) {
	t.Parallel()
	interval, soak := time.Second, os.Getenv("SKEIN_SOAK") != ""
	if soak {
		interval = 5 * time.Second
	}
	clients := buildReaders(t)
	s3 := storetest.StartSeaweedFS(t)
	store, err := objectstore.Open(s3.Config("prod"))
	must(t, err)
	settings := append(s3.Env("prod"), "SKEIN_BACKUP_INTERVAL="+interval.String())
	source := startCluster(t, 3, settings...)
	source.createBank()
	bank := source.openBank(0)
	var cuts []cut.Info
	var schemaIDs []int
	for stage := range stages {
		schemaIDs = append(schemaIDs, source.enterStage(stage))
		bank.awaitCommits()
		cuts = append(cuts, nextCut(t, store))
	}
	bank.awaitCommits()
	time.Sleep(time.Until(cuts[stages-1].Time.Add(interval))) // the worst moment: the next cut is being taken
	brokers := source.Live()
	source.Kill(0, 1, 2)
	destroyed := time.Now()
	bank.close()
	for i, b := range brokers {
		source.Wipe(t, i)
		if log, keys := b.Log(), s3.Config(""); !strings.Contains(log, "object store is usable") || strings.Contains(log, keys.AccessKey) || strings.Contains(log, keys.SecretKey) {
			t.Errorf("broker %d has not logged its check of the store, or has logged a key", i)
		}
	}
	cuts[stages-1], err = newestCut(t.Context(), store)
	must(t, err)
	// The age depends on the machine's load, so only the long interval makes it a requirement.
	age := destroyed.Sub(cuts[stages-1].Time)
	if t.Logf("the last cut was %.2f intervals old", age.Seconds()/interval.Seconds()); soak && age > 2*interval {
		t.Error("more than two intervals were lost")
	}

	for stage, size := range []int{1, 2, 4} {
		t.Run(fmt.Sprintf("cut%d-brokers%d", stage, size), func(t *testing.T) {
			t.Parallel()
			var target cluster
			info, args := cuts[stage], []string{"restore", "--from", s3.Config("prod").URL}
			if stage < stages-1 {
				target, args = startCluster(t, size), append(args, "--at", cut.FormatTime(info.Time), "--cluster", info.Cluster)
			} else {
				target = startCluster(t, size, settings...)
				nextCut(t, store) // of the empty target
			}
			t.Log(output(t, target.command(s3.Env("prod")[1:], args...)))
			restored, problem := target.audit()
			if problem != "" {
				t.Fatal(problem)
			}
			seen := bank.observations()
			t.Logf("%d of %d records are newer than the cut", restored.compare(target, seen, info.Time), len(seen))
			target.checkStage(stage, schemaIDs)
			user, password := clerk(stage)
			clients.check(target, ledger, restored[ledger], user, password)

			// Both groups resume at their offsets, and cross the offsets that the restore skipped.
			reopened := target.openBank(1 << 30)
			reopened.awaitCommits()
			reopened.close()
			_, _, err := target.kafkaClient(kgo.TransactionalID("teller")).ProducerID(t.Context()) // aborts what is still open
			must(t, err)
			harness.Eventually(t, timeout, "the books to balance after the last transaction", func() bool {
				if _, problem = target.audit(); problem != "" {
					t.Log(problem)
				}
				return problem == ""
			})
		})
	}
}
