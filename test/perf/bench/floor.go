package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"
)

// The floor is the least that a replicated, fsynced write costs on this machine. Each of its three
// processes leads the requests that it receives. One group commit at a time goes to both peers and to
// a direct journal, and two of the three syncs acknowledge it. It has no forwarding, logs, index,
// checksums, failover or readers.
const (
	floorCommand     = "floor-server"
	floorPeerPort    = ":9256"
	floorJournalSize = 64 << 20
	floorBlock       = 4096
)

type floorAdmin struct{ access }

func (a floorAdmin) configure(_ context.Context, i int, dir string) ([]string, error) {
	peers := slices.Delete(slices.Clone(a.addrs), i, i+1)
	return append([]string{"/proc/1/exe", floorCommand, dir}, peers...), nil // this program is the sandbox's init
}

func (floorAdmin) createAccount(context.Context) error      { return nil }
func (floorAdmin) createTopic(context.Context, topic) error { return nil }
func (floorAdmin) deleteTopic(context.Context, topic) error { return nil }
func (floorAdmin) controller(context.Context) (int, error)  { return -1, nil }

func (a floorAdmin) balance(ctx context.Context, _ topic) error {
	for _, addr := range a.addrs {
		if err := a.callHTTP(ctx, "POST", addr+":9251/", "ready", nil); err != nil {
			return err
		}
	}
	return nil
}

// A floorWrite is data to commit, and what to do then.
type floorWrite struct {
	data []byte
	done func()
}

// must ends a floor process after any error.
func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

// groupCommits returns a queue. All writes that wait in it are committed together.
func groupCommits(commit func([]byte)) chan<- floorWrite {
	queue := make(chan floorWrite, 4096)
	go func() {
		var data []byte
		for first := range queue {
			group := []floorWrite{first}
			for len(queue) > 0 {
				group = append(group, <-queue)
			}
			data = data[:0]
			for _, w := range group {
				data = append(data, w.data...)
			}
			commit(data)
			for _, w := range group {
				w.done()
			}
		}
	}()
	return queue
}

// runFloor serves POSTs until the process is killed.
func runFloor(dir string, peerAddrs []string) error {
	journal := openFloorJournal(dir)
	listener := must(net.Listen("tcp", floorPeerPort))
	go func() {
		for {
			go followFloor(must(listener.Accept()), journal)
		}
	}()
	var peers []net.Conn
	synced, round := make(chan uint32, 4096), uint32(0)
	for _, addr := range peerAddrs {
		peer, err := net.Dial("tcp", addr+floorPeerPort)
		for ; err != nil; peer, err = net.Dial("tcp", addr+floorPeerPort) {
			time.Sleep(20 * time.Millisecond)
		}
		peers = append(peers, peer)
		go func() {
			for b := make([]byte, 4); ; synced <- binary.BigEndian.Uint32(b) {
				must(io.ReadFull(peer, b))
			}
		}()
	}
	requests := groupCommits(func(data []byte) {
		round++
		this := round
		frame := append(binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(nil, uint32(len(data))), this), data...)
		for _, peer := range peers {
			must(peer.Write(frame))
		}
		journal <- floorWrite{frame[8:], func() { synced <- this }}
		for copies := 0; copies < 2; {
			if <-synced == this {
				copies++
			}
		}
	})
	return http.ListenAndServe(":9251", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			return // the client has left
		}
		done := make(chan struct{})
		requests <- floorWrite{body, func() { close(done) }}
		<-done
		fmt.Fprint(w, "OK")
	}))
}

// openFloorJournal returns the queue of a journal whose blocks are all written beforehand.
func openFloorJournal(dir string) chan<- floorWrite {
	path := filepath.Join(dir, "journal")
	must(0, os.MkdirAll(dir, 0o755))
	must(0, os.WriteFile(path, make([]byte, floorJournalSize), 0o600))
	fd := must(syscall.Open(path, syscall.O_WRONLY|syscall.O_DIRECT, 0))
	must(0, syscall.Fsync(fd))
	aligned := must(syscall.Mmap(-1, 0, 1<<20, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE))
	at := 0
	return groupCommits(func(data []byte) {
		n := (copy(aligned, data) + floorBlock - 1) / floorBlock * floorBlock
		if at+n > floorJournalSize {
			at = 0
		}
		at += must(syscall.Pwrite(fd, aligned[:n], int64(at)))
		must(0, syscall.Fdatasync(fd))
	})
}

// followFloor journals the frames of one leader, and returns their round numbers.
func followFloor(leader net.Conn, journal chan<- floorWrite) {
	frames := bufio.NewReaderSize(leader, 64<<10)
	for head := make([]byte, 8); ; {
		must(io.ReadFull(frames, head))
		data, round := make([]byte, binary.BigEndian.Uint32(head)), slices.Clone(head[4:])
		must(io.ReadFull(frames, data))
		journal <- floorWrite{data, func() { must(leader.Write(round)) }}
	}
}
