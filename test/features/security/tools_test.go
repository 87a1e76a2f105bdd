//go:build cluster

package security

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/test/harness"
)

// workstation runs shell scripts in a home directory of its own, with the CLI on the path.
type workstation struct {
	home string
	env  []string
}

// run requires that the script succeeds and prints each of the given texts.
func (w workstation) run(t *testing.T, script string, want ...string) {
	t.Helper()
	harness.Need(t, "bash", "curl", "awk")
	const prelude = `broker() { "$BINARY" "$@"; }; fails() { ! "$@"; }` + "\n"
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-eu", "-o", "pipefail", "-c", prelude+script)
	cmd.Dir, cmd.Env, cmd.WaitDelay = w.home, w.env, time.Second
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s\n%v:\n%s", script, err, out)
	}
	for _, text := range want {
		if !strings.Contains(string(out), text) {
			t.Errorf("%s\ndid not print %q:\n%s", script, text, out)
		}
	}
}

func TestToolsWithLeastPrivilege(t *testing.T) {
	t.Parallel()
	sec := harness.NewSecurity(t)
	c := harness.StartCluster(t, harness.ClusterOptions{Security: sec})
	binary, _ := harness.Binary() // TestMain has checked the error
	home, server := t.TempDir(), "https://"+c.Broker(1).Addr(harness.AdminPort)
	w := workstation{home, []string{
		"PATH=" + os.Getenv("PATH"), "HOME=" + home, "BINARY=" + binary,
		"HOST=" + c.Hosts[0], "U=" + server + "/v1", "CA=" + sec.CAFile, "ADMIN=" + sec.PasswordFile,
	}}
	w.run(t, `
		broker contexts set admin -b $HOST --ca-file "$CA" --user admin --password-file "$ADMIN"
		broker contexts use admin
		broker topics create payroll
		broker users create shop > shop.txt
		broker users create billing > billing.txt
		broker tokens create billing > billing.token
		broker acls add shop --producer --topic orders. --prefix
		broker acls add billing --consumer --topic orders. --group billing. --prefix`)

	t.Run("curl", func(t *testing.T) {
		w.run(t, `
			shop() { curl -sS --cacert "$CA" -u "shop:$(cat shop.txt)" "$@"; }
			billing() { curl -sS --cacert "$CA" --oauth2-bearer "$(cat billing.token)" "$@"; }
			shop -f -d '"by curl"' $U/topic/orders.curl/messages
			billing -f -X PUT "$U/consumer/register?consumerId=c1&group=billing.curl&topic=orders.curl&from=earliest"
			billing -f -X POST "$U/consumer/poll?consumerId=c1&wait=20s"
			billing -d 1 $U/topic/orders.curl/messages`, "by curl", `"status":403`)
	})
	t.Run("CLI", func(t *testing.T) {
		w.run(t, `
			{ cat shop.txt; echo by-cli; } | broker produce orders.cli --user shop --password-file -
			export SKEIN_TOKEN_FILE=billing.token
			broker whoami
			broker consume orders.cli -g billing.cli --from earliest -n 1
			broker consume orders.cli --token-file <(cat billing.token)
			fails broker consume payroll`, "User:billing\n", "by-cli\nby-cli\n", "status 403")
	})
	t.Run("client certificate and benchmarks", func(t *testing.T) {
		pair, err := sec.CA.Issue("load", time.Now().Add(time.Hour))
		if err := errors.Join(err, os.WriteFile(filepath.Join(home, "load.pem"), slices.Concat(pair.Cert, pair.Key), 0o600)); err != nil {
			t.Fatal(err)
		}
		w.run(t, `
			broker acls add cert:load --producer --topic orders.bench
			bench() { broker bench produce -t orders.bench -n 10 --connections 1 "$@"; }
			bench --protocol binary --cert-file load.pem --key-file load.pem
			bench --protocol http --user shop --password-file shop.txt
			bench --protocol client --user shop --password-file shop.txt
			echo "stored" $(broker consume orders.bench | wc -l)`, "stored 30\n")
	})
	t.Run("Go client", func(t *testing.T) {
		password, err := os.ReadFile(filepath.Join(home, "shop.txt"))
		if err != nil {
			t.Fatal(err)
		}
		connect := func(cfg client.Config) *client.Client {
			cfg.Servers, cfg.TLS = []string{server}, sec.ClientTLS(t, "")
			lib, err := client.New(cfg)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { lib.Close() })
			return lib
		}
		var direct atomic.Bool
		observe := func(r *http.Request) (*url.URL, error) {
			if r.URL.Scheme != "https" {
				t.Errorf("plaintext request to %s", r.URL)
			}
			if r.Method == http.MethodPost && r.URL.Hostname() != c.Hosts[1] {
				direct.Store(true)
			}
			return nil, nil
		}
		shop := connect(client.Config{User: "shop", Password: strings.TrimSpace(string(password)), Proxy: observe})
		billing := connect(client.Config{TokenFile: filepath.Join(home, "billing.token")})
		stranger := connect(client.Config{Token: "skein_unknown_token"})

		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		for key := 0; !direct.Load(); key++ {
			if err := sendOrder(ctx, shop, "orders.go", key); err != nil {
				t.Fatalf("no record went directly to its leader: %v", err)
			}
		}
		for name, tc := range map[string]struct{ got, want error }{
			"consume":                  {receiveOrder(ctx, billing), nil},
			"consume as producer":      {receiveOrder(ctx, shop), client.ErrForbidden},
			"consume with a bad token": {receiveOrder(ctx, stranger), client.ErrUnauthenticated},
			"produce as consumer":      {sendOrder(ctx, billing, "orders.go", 0), client.ErrForbidden},
			"produce to another topic": {sendOrder(ctx, shop, "payroll", 0), client.ErrForbidden},
			"produce with a bad token": {sendOrder(ctx, stranger, "orders.go", 0), client.ErrUnauthenticated},
		} {
			if !errors.Is(tc.got, tc.want) || ctx.Err() != nil {
				t.Errorf("%s: error = %v, want %v without retries", name, tc.got, tc.want)
			}
		}
	})
	t.Run("administration", func(t *testing.T) {
		w.run(t, `
			broker quotas set shop --produce-rate 1MiB > /dev/null
			broker quotas set user:shop --connections 70 > /dev/null
			broker quotas list | tr -s ' '
			broker quotas delete shop
			broker quotas list | fails grep shop

			fails broker acls remove shop --producer --topic orders.
			broker acls remove shop --producer --topic orders. --prefix
			broker acls list | fails grep shop

			broker tokens revoke $(broker tokens list | awk '/billing/ {print $1}')
			fails broker whoami --token-file billing.token

			fails broker users create shop
			echo 'a new password' | broker users passwd shop --new-password-file -
			SKEIN_PASSWORD='a new password' broker whoami --user shop
			broker users delete shop --yes
			broker users list | fails grep shop`,
			"User:shop 1MiB/s unlimited 70", "nothing was removed", "status 401", "already exists")
	})
}

func sendOrder(ctx context.Context, c *client.Client, topic string, key int) error {
	p, err := c.Producer(client.ProducerConfig{})
	if err != nil {
		return err
	}
	defer p.Close(ctx)
	_, err = p.Send(ctx, client.Record{Topic: topic, Key: fmt.Append(nil, key), Value: []byte("by Go")})
	return err
}

func receiveOrder(ctx context.Context, c *client.Client) error {
	k, err := c.Consumer(client.ConsumerConfig{Group: "billing.go", Topics: []string{"orders.go"}, StartAt: client.Earliest})
	if err != nil {
		return err
	}
	defer k.Close(ctx)
	for rec, err := range k.Records(ctx) {
		if err != nil || string(rec.Value) == "by Go" {
			return err
		}
	}
	return errors.New("the consumer ended without the record")
}
