//go:build cluster

package sqs

import (
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
