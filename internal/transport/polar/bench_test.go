package polar

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/producing"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

// BenchmarkBinary sends frames of one message over 4 connections, 256 in flight each.
func BenchmarkBinary(b *testing.B) {
	for _, keyed := range []bool{true, false} {
		for _, size := range fixture.Sizes {
			name := "keyless"
			if keyed {
				name = "keyed"
			}
			b.Run(name+"/"+size.Name, func(b *testing.B) { benchmarkBinary(b, size.Bytes, keyed) })
		}
	}
}

func benchmarkBinary(b *testing.B, size int, keyed bool) {
	store := fixture.NewNullStore()
	d := startServer(b, producing.CoalescerConfig{Replicator: fixture.Replicate(store)}, nil)
	values := fixture.Payloads(size)
	const conns, window = 4, 256
	b.SetBytes(int64(size))
	var clients [conns]*client
	for i := range clients {
		clients[i] = d.started(b)
		_ = clients[i].SetDeadline(time.Time{})
	}
	fixture.Measure(b, store, b.N, func() {
		var wg sync.WaitGroup
		for i, c := range clients {
			n := b.N / conns
			if i == 0 {
				n += b.N % conns
			}
			wg.Go(func() { pumpBinary(b, c, values, n, window, keyed) })
		}
		wg.Wait()
	})
}

// pumpBinary keeps window frames in flight until n are answered.
func pumpBinary(b *testing.B, c *client, values [][]byte, n, window int, keyed bool) {
	free := make(chan int, window)
	for range window {
		free <- 1
	}
	keys := make([]string, 10000)
	for i := range keys {
		keys[i] = fmt.Sprintf("k%07d", i)
	}
	go func() {
		out := make([]byte, 0, 64<<10)
		for i := 0; i < n; {
			<-free
			k := 1
			for more := true; more && i+k < n && k*len(values[0]) < 32<<10; {
				select {
				case <-free:
					k++
				default:
					more = false
				}
			}
			out = out[:0]
			for range k {
				key := 0
				if keyed {
					key = 8
				}
				v := values[i%len(values)]
				out = appendFrameHeader(out, frameHeader{version: 1, stream: uint16(i), op: opProduce, length: uint32(1 + key + 2 + 4 + len(v))})
				out = append(append(out, byte(key)), keys[i%len(keys)][:key]...)
				out = append(out, 1, 'a')
				out = append(binary.BigEndian.AppendUint32(out, uint32(len(v))), v...)
				i++
			}
			if _, err := c.Write(out); err != nil {
				b.Error(err)
				return
			}
		}
	}()
	r := bufio.NewReaderSize(c, 64<<10)
	var h [frameHeaderSize]byte
	for range n {
		if _, err := io.ReadFull(r, h[:]); err != nil || opcode(h[4]) != opProduceResponse {
			b.Errorf("answer % x, %v", h, err)
			return
		}
		free <- 1
	}
}
