package node

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path"
	"reflect"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"github.com/skeinmq/skein/internal/discovery/kube"
)

var update = flag.Bool("update", false, "rewrite the golden files")

// A step that runs too early binds a nil component, and a component that stops too early loses the
// last writes of those above it. Neither fails to compile.
func TestOrderOfStartsAndStops(t *testing.T) {
	n := openTestNode(t, Config{ObjectStore: storetest.NewMemory()})

	var got strings.Builder
	got.WriteString("Constructed in this order:\n")
	for _, step := range n.steps() {
		fmt.Fprintf(&got, "\t%s\n", nameOf(step))
	}
	n.endpoints = &kube.Endpoints{} // lists the one optional component that this broker lacks
	for i, components := range slices.Backward(n.layers()) {
		var names []string
		for _, run := range components {
			names = append(names, nameOf(run))
		}
		slices.Sort(names) // a layer has no order
		fmt.Fprintf(&got, "Layer %d stops:\n\t%s\n", i, strings.Join(names, "\n\t"))
	}
	n.endpoints = nil

	// Serving releases the ports.
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	go func() {
		select {
		case <-n.loaded:
			stop()
		case <-ctx.Done():
		}
	}()
	if err := n.serve(ctx); err != nil {
		t.Error(err)
	}

	const golden = "testdata/order.txt"
	if *update {
		if err := os.WriteFile(golden, []byte(got.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(golden)
	if err != nil {
		t.Fatal(err)
	}
	if got.String() != string(want) {
		t.Errorf("the order differs from %s; if that is intended, run with -update:\n%s", golden, &got)
	}
}

// nameNoise matches this package's receivers, the marks of a pointer, and the suffix of a method value.
var nameNoise = regexp.MustCompile(`^node\.[^.]+\.|[(*)]|-fm$`)

func nameOf(method any) string {
	name := runtime.FuncForPC(reflect.ValueOf(method).Pointer()).Name()
	return nameNoise.ReplaceAllString(path.Base(name), "")
}
