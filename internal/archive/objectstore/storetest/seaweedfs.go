package storetest

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/base/testport"
	"github.com/skeinmq/skein/internal/base/wait"
)

const (
	seaweedBucket    = "skein"
	seaweedRegion    = "us-east-1"
	seaweedAccessKey = "test-access-key"
	seaweedSecretKey = "test-secret-key"
)

// SeaweedFS is a running S3 server with one bucket.
type SeaweedFS struct {
	Addr string // HOST:PORT of the S3 API
}

// StartSeaweedFS runs $SKEIN_WEED, or weed from the PATH, on loopback until the test ends. It returns
// once the bucket accepts writes, after a few seconds. Tests can share it with different prefixes.
func StartSeaweedFS(t testing.TB) *SeaweedFS {
	t.Helper()
	weed, err := exec.LookPath(cmp.Or(os.Getenv("SKEIN_WEED"), "weed"))
	if err != nil {
		t.Fatalf("install the conda-forge package seaweedfs, or set SKEIN_WEED: %v", err)
	}
	dir := t.TempDir()
	identities := fmt.Sprintf(`{"identities":[{"name":"test","credentials":[{"accessKey":%q,"secretKey":%q}],"actions":["Admin"]}]}`,
		seaweedAccessKey, seaweedSecretKey)
	if err := os.WriteFile(filepath.Join(dir, "s3.json"), []byte(identities), 0o600); err != nil {
		t.Fatal(err)
	}
	log, err := os.Create(filepath.Join(dir, "output"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()

	args := []string{
		"-logtostderr", "server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-master.peers=none",
		"-master.volumeSizeLimitMB=1024", "-volume.max=1000", "-volume.minFreeSpace=64MiB",
		"-filer.localSocket=filer.sock", "-s3", "-s3.config=s3.json", "-s3.localSocket=s3.sock", "-s3.iam=false", "-s3.port.iceberg=0",
	}
	port := testport.Reserve(t, 8)
	s := &SeaweedFS{Addr: fmt.Sprintf("127.0.0.1:%d", port)}
	for i, server := range []string{"s3", "master", "volume", "filer"} {
		args = append(args, fmt.Sprintf("-%s.port=%d", server, port+2*i), fmt.Sprintf("-%s.port.grpc=%d", server, port+2*i+1))
	}
	cmd := exec.Command(weed, args...)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = dir, []string{"HOME=" + dir, "TMPDIR=" + dir}, log, log
	dieWithParent(cmd)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	running, exited := context.WithCancel(context.Background())
	go func() { _ = cmd.Wait(); exited() }()
	t.Cleanup(func() { _ = cmd.Process.Kill(); <-running.Done() })

	ctx, cancel := context.WithTimeout(running, 2*time.Minute)
	defer cancel()
	for err := s.prepare(ctx); err != nil; err = s.prepare(ctx) {
		if !wait.Sleep(ctx, 100*time.Millisecond) {
			output, _ := os.ReadFile(log.Name())
			t.Fatalf("SeaweedFS did not start: %v\n%s", err, output)
		}
	}
	return s
}

// prepare creates the bucket and checks it.
func (s *SeaweedFS) prepare(ctx context.Context) error {
	client, err := minio.New(s.Addr, &minio.Options{
		Creds: credentials.NewStaticV4(seaweedAccessKey, seaweedSecretKey, ""), Region: seaweedRegion, MaxRetries: 1,
	})
	if err != nil {
		return err
	}
	err = client.MakeBucket(ctx, seaweedBucket, minio.MakeBucketOptions{})
	if code := minio.ToErrorResponse(err).Code; err != nil && code != minio.BucketAlreadyOwnedByYou && code != minio.BucketAlreadyExists {
		return err
	}
	store, err := objectstore.Open(s.Config("startup"))
	if err != nil {
		return err
	}
	return objectstore.Check(ctx, store, "startup")
}

// Config returns the store under a prefix of the bucket.
func (s *SeaweedFS) Config(prefix string) objectstore.Config {
	return objectstore.Config{
		URL: "s3://" + seaweedBucket + "/" + prefix, Endpoint: "http://" + s.Addr, Region: seaweedRegion,
		AccessKey: seaweedAccessKey, SecretKey: seaweedSecretKey,
	}
}

// Env returns Config as the environment variables of a broker or a command.
func (s *SeaweedFS) Env(prefix string) []string {
	c := s.Config(prefix)
	return []string{
		"SKEIN_ARCHIVE_URL=" + c.URL, "SKEIN_ARCHIVE_ENDPOINT=" + c.Endpoint, "SKEIN_ARCHIVE_REGION=" + c.Region,
		"SKEIN_ARCHIVE_ACCESS_KEY=" + c.AccessKey, "SKEIN_ARCHIVE_SECRET_KEY=" + c.SecretKey,
	}
}
