package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"strconv"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/node"
	"github.com/spf13/pflag"
)

var devPorts = []string{
	"client-port", "producer-port", "consumer-port", "producer-binary-port", "metrics-port",
	"gossip-port", "gossip-data-port", "kafka-port",
}

// errFreePortsNeedOneBroker has its cause in the broker list, which has hosts without ports.
var errFreePortsNeedOneBroker = errors.New("--free-ports runs one broker; give a larger cluster its own addresses with --bind")

// useFreePorts leaves each port without a flag to the kernel, so that parallel starts cannot collide.
func useFreePorts(flags *pflag.FlagSet) error {
	for _, name := range devPorts {
		if flags.Changed(name) {
			continue
		}
		err := flags.Set(name, "0")
		if err != nil {
			return err
		}
	}
	return nil
}

// devAddresses is the output of "broker dev --free-ports".
type devAddresses struct {
	URL          string `json:"url"`
	Kafka        string `json:"kafka,omitempty"`
	MetricsURL   string `json:"metricsUrl"`
	CAFile       string `json:"caFile,omitempty"`
	PasswordFile string `json:"passwordFile,omitempty"` // of the user admin
}

// printAddresses waits until the broker is ready, so that a test needs no retries.
func printAddresses(ctx context.Context, out io.Writer, e node.Endpoints, host string) error {
	cfg := e.Settings
	addresses := devAddresses{
		URL:          devURL(cfg, host),
		MetricsURL:   "http://" + net.JoinHostPort(host, strconv.Itoa(cfg.MetricsPort)) + "/metrics",
		CAFile:       cfg.TLS.CAFile,
		PasswordFile: cfg.Auth.AdminPasswordFile,
	}
	if cfg.Kafka.Enabled {
		addresses.Kafka = net.JoinHostPort(host, strconv.Itoa(cfg.Kafka.Port))
	}
	for wait.Sleep(ctx, 10*time.Millisecond) {
		problems := e.Core.ClusterAdmin.Readiness(ctx, core.Caller{}, false)
		if len(problems) == 0 {
			return json.NewEncoder(out).Encode(addresses)
		}
	}
	return nil
}
