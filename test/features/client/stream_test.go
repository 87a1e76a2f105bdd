//go:build integration

package client

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
)

func TestStreamOutlastsItsBroker(t *testing.T) {
	withScene(t, 3, func(s *scene) {
		s.broker.Create("t", 3)
		want := make([]string, 30)
		for i := range want {
			want[i] = fmt.Sprintf("%d\n\xff", i)
		}
		var writer sync.WaitGroup
		defer writer.Wait()
		writer.Go(func() {
			for _, value := range want {
				for _, key := range []string{"ann", "bob"} {
					r := client.Record{Topic: "t", Key: []byte(key), Value: []byte(value)}
					if _, err := s.client.Enqueue(s.Context(), r, client.EnqueueOptions{}); err != nil {
						t.Error(err)
					}
				}
				time.Sleep(100 * time.Millisecond)
			}
		})

		reader := s.cluster.Client(client.Config{Servers: []string{s.cluster.URL(0)}})
		ctx, cancel := context.WithTimeout(s.Context(), 2*time.Minute)
		defer cancel()
		var got []string
		for r, err := range reader.Stream(ctx, "t", client.StreamOptions{From: "earliest", Key: []byte("ann")}) {
			s.check(err)
			got = append(got, string(r.Value))
			if len(got) == 10 {
				s.cluster.Kill(0)
				time.Sleep(time.Second)
				s.cluster.Start(0)
			}
			if len(got) == len(want) {
				break
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("got %q", got)
		}
	})
}
