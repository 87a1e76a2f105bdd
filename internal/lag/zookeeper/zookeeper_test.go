//go:build zookeeper

package zookeeper

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/testport"
	"github.com/skeinmq/skein/internal/lag"
	"go.uber.org/goleak"
)

// jar is where Debian's package zookeeper puts the server.
const jar = "/usr/share/java/zookeeper.jar"

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// server is a ZooKeeper on loopback that can be stopped and started.
type server struct {
	t       *testing.T
	address string
	config  string
	cmd     *exec.Cmd
}

func start(t *testing.T) *server {
	t.Helper()
	if _, err := os.Stat(jar); err != nil {
		t.Skipf("there is no ZooKeeper (Debian: zookeeper): %v", err)
	}
	dir, port := t.TempDir(), testport.Reserve(t, 1)
	s := &server{t: t, address: net.JoinHostPort("127.0.0.1", strconv.Itoa(port)), config: filepath.Join(dir, "zoo.cfg")}
	config := fmt.Sprintf("tickTime=500\ndataDir=%s\nclientPort=%d\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n", dir, port)
	if err := os.WriteFile(s.config, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	s.run()
	t.Cleanup(s.stop)
	return s
}

func (s *server) run() {
	s.t.Helper()
	s.cmd = exec.Command("java", "-Xmx128m", "-cp", jar, "org.apache.zookeeper.server.quorum.QuorumPeerMain", s.config)
	s.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := s.cmd.Start(); err != nil {
		s.t.Fatal(err)
	}
	for range 600 {
		if s.serves() {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	s.t.Fatal("ZooKeeper does not start")
}

// serves asks for the server's own word, as the port is open before it takes sessions.
func (s *server) serves() bool {
	c, err := net.Dial("tcp", s.address)
	if err != nil {
		return false
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(5 * time.Second))
	if _, err := c.Write([]byte("srvr")); err != nil {
		return false
	}
	answer, _ := io.ReadAll(c)
	return strings.Contains(string(answer), "Mode: standalone")
}

func (s *server) stop() {
	if s.cmd != nil {
		_ = s.cmd.Process.Kill()
		_ = s.cmd.Wait()
		s.cmd = nil
	}
}

// connect opens a session for the test's own requests. It ends with the test.
func (s *server) connect() *session {
	s.t.Helper()
	settings := s.settings()
	settings.Timeout = 10 * time.Second // the server's maximum
	conn, err := open(&settings, zerolog.Nop(), func() {})
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(conn.end)
	return conn
}

func (s *server) settings() lag.ZooKeeperSettings {
	return lag.ZooKeeperSettings{Servers: []string{s.address}, Timeout: 4 * time.Second, Refresh: time.Second}
}

func TestOneOfTwoHoldsTheLease(t *testing.T) {
	s := start(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	type tenure struct {
		held context.Context
		end  chan struct{}
	}
	begun := make(chan tenure)
	ended := make(chan error)
	notes := make(chan string, 10)
	for i := range 2 {
		l, err := NewLease(s.settings(), zerolog.New(zerolog.NewTestWriter(t)))
		if err != nil {
			t.Fatal(err)
		}
		go func() {
			for {
				err := l.Hold(ctx, func(held context.Context, memo lag.Memo) {
					left, err := memo.Read(held)
					if err == nil {
						err = memo.Write(held, []byte{'a' + byte(i)})
					}
					if err == nil {
						err = memo.Write(held, append(left, '0'+byte(i)))
					}
					notes <- fmt.Sprint(string(left), err)
					now := tenure{held, make(chan struct{})}
					begun <- now
					select {
					case <-held.Done():
					case <-now.end:
					}
				})
				if err != nil {
					ended <- err
					return
				}
			}
		}()
	}
	first := <-begun
	select {
	case <-begun:
		t.Fatal("two hold the lease")
	case <-time.After(time.Second):
	}
	close(first.end)
	second := <-begun

	s.stop()
	<-second.held.Done() // whoever cannot ask may not believe to hold it
	s.run()
	third := <-begun
	if a, b, c := <-notes, <-notes, <-notes; a != "<nil>" || len(b) != 6 || len(c) != 7 || b[0] != c[0] {
		t.Errorf("holders find %q, %q, %q from those before", a, b, c)
	}
	cancel()
	<-third.held.Done()
	for range 2 {
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Errorf("Hold returned %v", err)
		}
	}
}

func TestOffsetsOfOldConsumers(t *testing.T) {
	s := start(t)
	conn := s.connect()
	put := func(path, value string) {
		t.Helper()
		for i := range path {
			if i > 0 && path[i] == '/' {
				if _, err := conn.Create(path[:i], nil, 0, zk.WorldACL(zk.PermAll)); err != nil && !errors.Is(err, zk.ErrNodeExists) {
					t.Fatal(err)
				}
			}
		}
		_, err := conn.Create(path, []byte(value), 0, zk.WorldACL(zk.PermAll))
		if errors.Is(err, zk.ErrNodeExists) {
			_, err = conn.Set(path, []byte(value), -1)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	put("/consumers/old/offsets/orders/0", "40")
	put("/consumers/old/offsets/orders/1", "41")
	put("/consumers/old/offsets/orders/x", "41")
	put("/consumers/old/owners/orders/0", "old_host-1-0")

	state, err := lag.NewState(lag.Config{Cluster: "old"})
	if err != nil {
		t.Fatal(err)
	}
	offsets, err := NewOffsets(s.settings(), zerolog.New(zerolog.NewTestWriter(t)))
	if err != nil {
		t.Fatal(err)
	}
	state.Observe(lag.Topics{Topics: []lag.Topic{{Name: "orders", Partitions: 2}}},
		lag.Ends{At: time.Now(), Partitions: []lag.PartitionEnd{{Topic: "orders", End: 100}, {Topic: "orders", Partition: 1, End: 100}}})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- offsets.Run(ctx, state) }()
	defer func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("Run returned %v", err)
		}
	}()

	wait := func(what string, ok func(g lag.GroupStatus, found bool) bool) {
		t.Helper()
		for range 600 {
			if ok(state.Group("old")) {
				return
			}
			time.Sleep(100 * time.Millisecond)
		}
		g, _ := state.Group("old")
		t.Fatalf("%s: %+v", what, g)
	}
	wait("both positions and an owner", func(g lag.GroupStatus, _ bool) bool {
		return g.Lag == 60+59 && g.Partitions[0].Owner == "old_host-1-0"
	})
	put("/consumers/old/offsets/orders/0", "100")
	wait("a new position", func(g lag.GroupStatus, _ bool) bool { return g.Lag == 59 && len(g.Partitions[0].Window) == 2 })
	conn.Close()
	s.stop()
	time.Sleep(2 * time.Second)
	s.run()
	conn = s.connect() // the old connection would fail requests until it has found the server again
	put("/consumers/old/offsets/orders/1", "100")
	wait("a position after the ensemble came back", func(g lag.GroupStatus, _ bool) bool { return len(g.Partitions) == 2 && g.Lag == 0 })
	for _, p := range []string{"0", "1"} {
		if err := conn.Delete("/consumers/old/offsets/orders/"+p, -1); err != nil {
			t.Fatal(err)
		}
	}
	wait("the group is gone", func(_ lag.GroupStatus, found bool) bool { return !found })
}
