package polarstreams

import (
	"archive/zip"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// The client reads what Kafka producers stored in five codecs, also after compaction. The topics
// are those that writeCodecs in test/upgrade left in the fixture.
func TestKafkaCodecs(t *testing.T) {
	fixture, err := zip.OpenReader("../../upgrade/testdata/format4.zip")
	if err != nil {
		t.Fatal(err)
	}
	defer fixture.Close()
	c := &cluster{hosts: freeHosts(t, 1), dir: t.TempDir(), nodes: make([]*node, 1)}
	c.env = []string{"SKEIN_AUTH=off"} // the fixture has users
	if err := os.CopyFS(filepath.Join(c.dir, "0"), fixture); err != nil {
		t.Fatal(err)
	}
	c.start(t, 0)
	c.waitReady(t)
	for topic, offsets := range map[string][]int{"codecs": {0, 1, 2, 3, 4, 5, 6, 7, 8, 9}, "codecs-compacted": {1, 2, 4, 5, 7, 8, 9}} {
		// The client cannot ask for the earliest offset, so another member creates the group.
		for _, request := range [][2]string{{"PUT", "register?onNewGroup=startFromEarliest&group=" + topic + "&topic=" + topic + "&"}, {"POST", "goodbye?"}} {
			req, _ := http.NewRequest(request[0], "http://"+c.hosts[0]+":9252/v1/consumer/"+request[1]+"consumerId=first", nil)
			resp, err := http.DefaultClient.Do(req)
			if err != nil || resp.StatusCode >= 300 {
				t.Fatalf("%s: %v, %v", req.URL, resp, err)
			}
			resp.Body.Close()
		}
		var want []string
		for partition := range 5 {
			for _, offset := range offsets {
				want = append(want, fmt.Sprintf(`"%d-%d-%s"`, partition, offset, strings.Repeat("v", 300)))
			}
		}
		got := pollFor(c.newConsumer(t, topic, topic), len(want), time.Minute)
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("%s: the %d records differ from the %d produced", topic, len(got), len(want))
		}
	}
}
