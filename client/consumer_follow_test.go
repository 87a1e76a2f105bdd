package client

import (
	"encoding/binary"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func deliveryFrame(elapsedMS int, header, items string) string {
	var prefix []byte
	for _, n := range []int{elapsedMS, len(header), len(items)} {
		prefix = binary.BigEndian.AppendUint32(prefix, uint32(n))
	}
	return string(prefix) + header + items
}

func TestIncompleteDeliveryIsNotUsed(t *testing.T) {
	frame := deliveryFrame(0, "Skein-Poll-Id: a-1", "items")
	for n := range 2 * len(frame) {
		got := 0
		_, err := readDeliveries(strings.NewReader((frame + frame)[:n]), 100, func(*response) error { got++; return nil })
		if got != n/len(frame) || (err == nil) != (n == len(frame)) {
			t.Errorf("%d bytes: %d deliveries, error %v", n, got, err)
		}
	}
	if _, err := readDeliveries(strings.NewReader(frame), 10, nil); !errors.Is(err, ErrTooLarge) {
		t.Errorf("oversized frame: %v", err)
	}
}

func TestFollowingPausesBehindBufferingProxy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f followPolicy
		expect := func(when string, bytes int, want bool) {
			for range followAfter + 1 {
				f.delivered(time.Now(), bytes)
			}
			if f.enabled() != want {
				t.Errorf("%s: enabled = %v", when, !want)
			}
		}
		respond := func(gap time.Duration) { // the frames were sent 200 ms apart
			body := deliveryFrame(0, "A: b", "items") + deliveryFrame(200, "A: b", "")
			for range bufferedAfter {
				delay, err := readDeliveries(strings.NewReader(body), 100, func(*response) error { time.Sleep(gap); return nil })
				if err != nil {
					t.Fatal(err)
				}
				f.followed(delay)
			}
		}
		expect("backlog", largeResponseBytes, false)
		respond(200 * time.Millisecond)
		expect("unbuffered", 100, true)
		respond(0)
		expect("buffered", 100, false)
		time.Sleep(bufferedPause + time.Second)
		expect("after the pause", 100, true)
	})
}
