package apiclient

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/skeinmq/skein/internal/core"
)

func TestGroupDetailsBoundsDescriptions(t *testing.T) {
	for active, want := range map[int]int32{maxDescribedGroups: maxDescribedGroups, maxDescribedGroups + 1: 0} {
		var described atomic.Int32
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch r.URL.Path {
			case "/v1/groups":
				fmt.Fprintf(w, `{"groups":[%s{"name":"idle"}]}`, strings.Repeat(`{"name":"g","members":1,"topics":["t"]},`, active))
			case "/v1/topics":
				fmt.Fprint(w, `{"topics":[{"name":"t","partitions":3}]}`)
			default:
				described.Add(1)
				fmt.Fprint(w, `{"partitions":[{},{},{}]}`)
			}
		}))
		t.Cleanup(server.Close)
		c, err := New(Config{Brokers: server.URL})
		if err != nil {
			t.Fatal(err)
		}
		got, err := c.GroupDetails(t.Context())
		if err != nil || len(got) != active || len(got[0].Partitions) != 3 || described.Load() != want {
			t.Errorf("%d active groups: got %v, %v after %d descriptions, want %d", active, got, err, described.Load(), want)
		}
	}
}

func TestGroupDetailsReportsAPartialList(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v1/groups" {
			fmt.Fprint(w, `{"name":"g"}`)
			return
		}
		w.Header().Set("Skein-Warning", core.ErrPartialList.Error())
		fmt.Fprint(w, `{"groups":[{"name":"g","members":1}]}`)
	}))
	defer server.Close()
	c, err := New(Config{Brokers: server.URL})
	if err != nil {
		t.Fatal(err)
	}
	got, err := c.GroupDetails(t.Context())
	if len(got) != 1 || !errors.Is(err, core.ErrPartialList) {
		t.Errorf("got %v, %v; want the readable group and ErrPartialList", got, err)
	}
}
