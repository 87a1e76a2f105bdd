package links

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/links/report"
	"github.com/skeinmq/skein/internal/links/source"
)

func TestM15SlowPartHoldsUpOnlyARequestedSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var imports []error
		p := &part{
			name: "groups", passes: make(background),
			describe: func(_ *source.Source, ctx context.Context, _ *source.Description) *source.Description {
				<-ctx.Done()
				return new(source.Description)
			},
			apply: func(ctx context.Context, _ *source.Description, _ *synced) { imports = append(imports, ctx.Err()) },
		}
		go p.passes.run(t.Context())

		began := time.Now()
		result := p.refresh(t.Context(), nil, nil, false)
		if time.Since(began) > partWait || len(result.Problems) != 1 {
			t.Errorf("during the first pass: problems %q after %s", result.Problems, time.Since(began))
		}
		time.Sleep(syncTimeout)
		synctest.Wait()
		if len(imports) != 1 || imports[0] != nil {
			t.Errorf("the import had no time of its own: %v", imports)
		}

		var all synced
		all.Time = time.Now()
		all.add(p.refresh(t.Context(), nil, nil, false))
		if !all.Time.Equal(began) || len(all.Problems) > 0 {
			t.Errorf("during the second pass, a sync reports %+v; want the time of the first", all.Sync)
		}

		ctx, cancel := context.WithTimeout(t.Context(), requestedSyncTimeout)
		defer cancel()
		all.add(p.refresh(ctx, nil, nil, true))
		if all.obstacle("t") == "" {
			t.Error("a promotion relies on an earlier pass")
		}
	})
}

func TestObstacleDoesNotDependOnText(t *testing.T) {
	const unmatched = "no such topic"
	result := synced{Unmatched: []string{unmatched}}
	result.Problems = []string{unmatched}
	result.AddTopicProblems(report.TopicProblem{Topic: "a", Text: "denied"})
	if a, b := result.obstacle("a"), result.obstacle("b"); a != "denied" || b != "" {
		t.Errorf("the obstacles are %q and %q, want only one for the first topic", a, b)
	}
	result.Problems = append(result.Problems, "topic c: as a broker of 0.10.0 reports it")
	if result.obstacle("b") == "" {
		t.Error("a problem without a topic does not hold up every promotion")
	}
}
