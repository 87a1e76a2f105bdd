//go:build kafka

package kafkadiff

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// password is that of the users admin and app on the secured brokers.
const password = "differential"

// brokers has the addresses of an open and a secured broker of each kind. Kafka starts on first use.
type brokers struct {
	skein map[bool]string
	kafka map[bool]func() (string, error)
}

func newBrokers(t *testing.T) *brokers {
	b := &brokers{skein: map[bool]string{}, kafka: map[bool]func() (string, error){}}
	for _, secured := range []bool{false, true} {
		b.skein[secured] = startSkein(t, secured)
		b.kafka[secured] = sync.OnceValues(func() (string, error) { return startKafka(t, secured) })
	}
	return b
}

func startSkein(t *testing.T, secured bool) string {
	env := map[string]string{
		"SKEIN_KAFKA_PORT": strconv.Itoa(harness.KafkaPort), "SKEIN_DEFAULT_PARTITIONS": "1",
		"SKEIN_TOPIC_AUTO_CREATE": strconv.FormatBool(secured),
	}
	if !secured {
		return harness.Start(t, harness.Options{Env: env}).Addr(harness.KafkaPort)
	}
	file := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(file, []byte(password), 0o600); err != nil {
		t.Fatal(err)
	}
	env["SKEIN_AUTH"], env["SKEIN_ADMIN_PASSWORD_FILE"] = "required", file
	b := harness.Start(t, harness.Options{Env: env})
	b.Must(t, 204, "PUT", harness.AdminPort, "/v1/users/app", `{"password":"`+password+`"}`,
		"Authorization", "Basic YWRtaW46ZGlmZmVyZW50aWFs") // admin:differential
	return b.Addr(harness.KafkaPort)
}

// startKafka may run outside the test's goroutine, so it returns its errors.
func startKafka(t *testing.T, secured bool) (addr string, _ error) {
	dir, host := t.TempDir(), harness.FreeHost(t)
	addr = net.JoinHostPort(host, strconv.Itoa(harness.KafkaPort))
	server := exec.Command("bash", "kafka.sh", dir, host)
	if secured {
		server.Args = append(server.Args, password)
	}
	log, err := os.Create(filepath.Join(dir, "kafka.log"))
	if err != nil {
		return "", err
	}
	defer log.Close()
	server.Stdout, server.Stderr = log, log
	server.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := server.Start(); err != nil {
		return "", err
	}
	ended := make(chan struct{})
	go func() { _ = server.Wait(); close(ended) }()
	t.Cleanup(func() {
		_ = syscall.Kill(-server.Process.Pid, syscall.SIGKILL)
		<-ended
	})

	probe := suite{secured: secured, run: func(k *target) { k.topic("probe", 1) }}
	for deadline := time.After(5 * time.Minute); ; {
		if _, err := newTarget(addr, probe, 0).run(probe); err == nil {
			return addr, nil
		}
		select {
		case <-time.After(200 * time.Millisecond):
			continue
		case <-ended:
		case <-deadline:
		}
		text, _ := os.ReadFile(log.Name())
		return "", fmt.Errorf("the broker did not start:\n%s", text[max(0, len(text)-4000):])
	}
}
