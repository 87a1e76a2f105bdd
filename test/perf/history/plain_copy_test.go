//go:build cluster

package history

import (
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
)

// plainCopy sends a broker's segment files over a loopback connection, syncs each copy, and returns
// the time that this took.
func plainCopy(b *testing.B, dataDir string) time.Duration {
	files, err := filepath.Glob(filepath.Join(dataDir, "data", "logs", "*", "*", "*.log"))
	must(b, err)
	if len(files) < partitions {
		b.Fatalf("%s has only %d segments", dataDir, len(files))
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(b, err)
	defer listener.Close()
	sender, err := net.Dial("tcp", listener.Addr().String())
	must(b, err)
	defer sender.Close()
	receiver, err := listener.Accept()
	must(b, err)
	defer receiver.Close()
	must(b, receiver.SetDeadline(time.Now().Add(timeout)))
	target := b.TempDir()
	defer os.RemoveAll(target)

	began := time.Now()
	for i, name := range files {
		copyFile(b, name, filepath.Join(target, strconv.Itoa(i)), sender, receiver)
	}
	return time.Since(began)
}

func copyFile(b *testing.B, from, to string, sender, receiver net.Conn) {
	in, err := os.Open(from)
	must(b, err)
	defer in.Close()
	info, err := in.Stat()
	must(b, err)
	out, err := os.Create(to)
	must(b, err)
	defer out.Close()

	var sending errgroup.Group
	sending.Go(func() error {
		_, err := io.CopyN(sender, in, info.Size())
		return err
	})
	_, err = io.CopyN(out, receiver, info.Size())
	must(b, err)
	must(b, sending.Wait())
	must(b, out.Sync())
}
