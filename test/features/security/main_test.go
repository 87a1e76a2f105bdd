//go:build cluster

// Package security tests TLS, authentication and access control on real broker processes.
package security

import (
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
