//go:build kube

package kube

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"
)

// HelmWithoutNode runs Helm and returns its standard output. No pod runs, so it reports the success
// of each Job's pod, for which Helm's hooks wait.
func (p *Plane) HelmWithoutNode(t testing.TB, args ...string) string {
	t.Helper()
	cmd := p.command(program(t, "helm"), args...)
	var stderr strings.Builder
	cmd.Stderr = &stderr

	var finishing sync.WaitGroup
	defer finishing.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	finishing.Go(func() {
		for ctx.Err() == nil {
			p.finishJobs()
			time.Sleep(100 * time.Millisecond)
		}
	})
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, &stderr)
	}
	return string(out)
}

// finishJobs ignores errors, because its caller repeats it until Helm ends.
func (p *Plane) finishJobs() {
	var pods struct {
		Items []struct{ Metadata struct{ Name string } }
	}
	_ = p.call("GET", paths["Pod"]+"?labelSelector=job-name&fieldSelector=status.phase=Pending", nil, &pods)
	for _, pod := range pods.Items {
		_ = p.call("PATCH", paths["Pod"]+"/"+pod.Metadata.Name+"/status", object{"status": object{"phase": "Succeeded"}}, nil)
	}
}
