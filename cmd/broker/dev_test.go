package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/base/testport"
	"github.com/skeinmq/skein/internal/conf"
	"github.com/spf13/pflag"
)

// Settings that say who a broker is are none of "dev", which runs several.
func TestDevFixes(t *testing.T) {
	for _, name := range []string{"data-dir", "brokers", "brokers-file", "ordinal", "advertise", "drain-timeout"} {
		if !slices.Contains(devFixes, name) {
			t.Errorf("dev takes %s", name)
		}
	}
	if slices.Contains(devFixes, "flush") {
		t.Error("dev does not take flush")
	}
}

// The defaults of dev hold unless a flag or the environment says otherwise.
func TestDevDefaults(t *testing.T) {
	for name, c := range map[string]struct {
		args []string
		env  string
		want string
	}{
		"nothing said":    {nil, "", "warn"},
		"the environment": {nil, "debug", "debug"},
		"a flag":          {[]string{"--log-level", "info"}, "debug", "info"},
	} {
		flags := devCommand().Flags()
		if err := flags.Parse(c.args); err != nil {
			t.Fatal(err)
		}
		cfg, err := conf.Load(flags, func(name string) (string, bool) { return c.env, name == "SKEIN_LOG_LEVEL" })
		if err != nil || cfg.LogLevel != c.want || cfg.LogFormat != "console" {
			t.Errorf("%s: level %q, format %q, %v; want %q and console", name, cfg.LogLevel, cfg.LogFormat, err, c.want)
		}
	}
}

// greeted receives each write.
type greeted chan string

func (g greeted) Write(p []byte) (int, error) {
	g <- string(p)
	return len(p), nil
}

// Brokers that end together hand nothing over, and start again with all that they had.
func TestDevEndsAndStartsAgain(t *testing.T) {
	dir, host := t.TempDir(), fmt.Sprintf("127.92.%d.%d", os.Getpid()>>8&0xff, os.Getpid()&0xfc|1)
	hosts, err := devHosts(host, 3)
	if err != nil {
		t.Fatal(err)
	}
	testport.NeedHosts(t, hosts...)
	flags := pflag.NewFlagSet("dev", pflag.ContinueOnError)
	conf.RegisterFlags(flags)
	if err := flags.Parse([]string{"--log-level", "error", "--brokers", strings.Join(hosts, ","), "--ordinal", "0", "--produce-timeout", "1m", "--reserve-bytes", "16MiB",
		"--producer-port", "0", "--consumer-port", "0", "--producer-binary-port", "0", "--metrics-port", "0", "--kafka-port", "0"}); err != nil {
		t.Fatal(err)
	}
	cfg, err := conf.Load(flags, nil)
	if err != nil {
		t.Fatal(err)
	}
	for offset := range 2 {
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		ready, ended := make(greeted), make(chan error, 1)
		go func() { ended <- runDev(ctx, ready, cfg, hosts, devOptions{dir: dir}) }()
		select {
		case greeting := <-ready:
			checkGreetedPorts(t, greeting)
		case err := <-ended:
			t.Fatal(err)
		}
		receipt := produce(t, "http://"+host+":9250/v1/topic/t/messages?partitionKey=k")
		stop()
		if err := <-ended; err != nil {
			t.Fatal(err)
		}
		if want := fmt.Sprintf(`"offset":%d,`, offset); !strings.Contains(receipt, want) {
			t.Errorf("run %d: the receipt is %s, want %s", offset, receipt, want)
		}
	}
}

func TestDevOnFreePorts(t *testing.T) {
	for range 2 { // both run until the test ends
		printed := make(greeted)
		ended := make(chan struct{})
		cmd := devCommand()
		cmd.SetArgs([]string{"--free-ports", "--log-level=error", "--produce-timeout=1m", "--reserve-bytes=16MiB", "--default-partitions=1"})
		cmd.SetOut(printed)
		cmd.SilenceUsage = true
		go func() {
			defer close(ended)
			err := cmd.ExecuteContext(t.Context())
			if err != nil {
				t.Error(err)
			}
		}()
		t.Cleanup(func() { <-ended })

		var line string
		select {
		case line = <-printed:
		case <-ended:
		}
		var addresses devAddresses
		err := json.Unmarshal([]byte(line), &addresses)
		if err != nil || addresses.Kafka == "" {
			t.Fatalf("got %q: %v", line, err)
		}
		for offset, key := range []string{"a", "b", "c"} {
			receipt := produce(t, addresses.URL+"/v1/topic/t/messages?partitionKey="+key)
			if !strings.Contains(receipt, fmt.Sprintf(`"offset":%d,`, offset)) {
				t.Errorf("got %s as record %d of a new broker's only partition", receipt, offset)
			}
		}
	}
}

// checkGreetedPorts requires a listener at every address in the greeting of several brokers with random ports.
func checkGreetedPorts(t *testing.T, greeting string) {
	t.Helper()
	addresses := slices.Compact(slices.Sorted(slices.Values(regexp.MustCompile(`127\.[\d.]+:\d+`).FindAllString(greeting, -1))))
	if len(addresses) != 6 || strings.Contains(greeting, "the same ports") {
		t.Errorf("want six addresses, and no claim that all brokers have those ports:\n%s", greeting)
	}
	for _, addr := range addresses {
		if nc, err := net.Dial("tcp", addr); err != nil {
			t.Error(err)
		} else {
			nc.Close()
		}
	}
}

// produce stores a record and gives its receipt.
func produce(t *testing.T, url string) string {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url, strings.NewReader("hello"))
	if err != nil {
		t.Fatal(err)
	}
	req.Close = true
	req.Header.Set("Accept", "application/json")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}
