package storetest

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/base/testport"
	"github.com/skeinmq/skein/internal/base/wait"
)

// Azurite is a running emulator of Azure Blob Storage, with one account and one container.
type Azurite struct {
	Container *container.Client // with the account key

	endpoint, key string
}

// StartAzurite runs $SKEIN_AZURITE, or azurite-blob from the PATH, on loopback and without telemetry until
// the test ends. Tests can share it with different prefixes. This installs it as DIR/bin/azurite-blob:
//
//	npm install --global --prefix DIR --ignore-scripts azurite@3.38.0
func StartAzurite(t testing.TB) *Azurite {
	t.Helper()
	program, err := exec.LookPath(cmp.Or(os.Getenv("SKEIN_AZURITE"), "azurite-blob"))
	if err != nil {
		t.Fatalf("install the npm package azurite, or set SKEIN_AZURITE: %v", err)
	}
	port, home := testport.Reserve(t, 1), t.TempDir()
	a := &Azurite{endpoint: fmt.Sprintf("http://127.0.0.1:%d/account", port), key: base64.StdEncoding.EncodeToString([]byte("test-account-key"))}
	cmd := exec.CommandContext(t.Context(), program,
		"--blobHost", "127.0.0.1", "--blobPort", fmt.Sprint(port), "--inMemoryPersistence", "--disableTelemetry", "--silent")
	cmd.Dir, cmd.Stderr = home, t.Output()
	cmd.Env = []string{"HOME=" + home, "PATH=" + filepath.Dir(program) + ":" + os.Getenv("PATH"), "AZURITE_ACCOUNTS=account:" + a.key}
	dieWithParent(cmd)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // killed by the context

	credential, err := container.NewSharedKeyCredential("account", a.key)
	if err == nil {
		var options container.ClientOptions
		options.PerCallPolicies = append(options.PerCallPolicies, objectstore.AzureVersion{})
		a.Container, err = container.NewClientWithSharedKeyCredential(a.endpoint+"/skein", credential, &options)
	}
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	for {
		if _, err := a.Container.Create(ctx, nil); err == nil {
			return a
		} else if !wait.Sleep(ctx, 100*time.Millisecond) {
			t.Fatalf("Azurite has not started: %v", err)
		}
	}
}

// Config returns the store under a prefix of the container.
func (a *Azurite) Config(prefix string) objectstore.Config {
	return objectstore.Config{URL: "azblob://account/skein/" + prefix, Endpoint: a.endpoint, SecretKey: a.key}
}
