package discovery

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/token"
)

// Everybody asks for the list of brokers, so nobody waits for it while the disk that keeps a new one hangs.
func TestTheListIsToldWhileTheDiskHangs(t *testing.T) {
	path := filepath.Join(t.TempDir(), "brokers.json")
	m, err := NewMembers(MembersConfig{Path: path})
	if err != nil {
		t.Fatal(err)
	}
	m.set(Cluster{Epoch: 1, Hosts: []string{"first"}})
	if err := syscall.Mkfifo(path+".next", 0o600); err != nil { // takes 64 KiB, and more when somebody reads
		t.Fatal(err)
	}
	hosts := make([]string, token.MaxSize)
	for i := range hosts {
		hosts[i] = fmt.Sprintf("broker-%d", i)
	}
	f, err := os.OpenFile(path+".next", os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	set := make(chan struct{})
	go func() {
		defer close(set)
		m.set(Cluster{Epoch: 2, Hosts: hosts})
	}()
	for n := 0; n == 0; { // until it writes, and cannot end
		if n, err = f.Read(make([]byte, 1)); err != nil && err != io.EOF {
			t.Fatal(err)
		}
	}
	told := make(chan Cluster, 1)
	go func() { told <- m.Cluster() }()
	select {
	case c := <-told:
		if c.Size() != 1 {
			t.Errorf("a list of %d is told before it is kept", c.Size())
		}
	case <-time.After(20 * time.Second):
		t.Error("it waits for the disk")
	}
	if _, err := io.Copy(io.Discard, f); err != nil {
		t.Error(err)
	}
	<-set
	if n := m.Cluster().Size(); n != len(hosts) {
		t.Errorf("a list of %d afterwards", n)
	}
}
