package objectstore_test

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"encoding/base64"
	"encoding/binary"
	"encoding/pem"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/archive/objectstore"
)

const (
	crcHeader = "X-Amz-Checksum-Crc32c"
	md5Header = "Content-Md5"
	sseHeader = "X-Amz-Server-Side-Encryption"
)

// fakeS3 is a server with one bucket. By default it verifies both checksums, like Amazon S3.
type fakeS3 struct {
	checksums map[string]string // by header: "ignore", "echo" or "reject"
	deny      string            // an operation
	limited   []string          // the operations that share a limit of one per key and second

	mu        sync.Mutex
	intercept http.HandlerFunc // replaces the server
	damage    bool             // flips a bit of each upload on its way
	objects   map[string][]byte
	last      map[string]*http.Request // by operation
	changed   map[string]time.Time     // by key
}

func (s *fakeS3) set(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

func (s *fakeS3) request(op string) (r *http.Request) {
	s.set(func() { r = s.last[op] })
	return r
}

func (s *fakeS3) start(t *testing.T) objectstore.Config {
	server := httptest.NewServer(s)
	t.Cleanup(server.Close)
	return objectstore.Config{URL: "s3://bucket", Endpoint: server.URL, Region: "r", AccessKey: "AKIDEXAMPLE", SecretKey: "hunter2"}
}

func s3Error(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code><Message>No.</Message></Error>", code)
}

func (s *fakeS3) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last == nil {
		s.objects, s.last = map[string][]byte{}, map[string]*http.Request{}
		s.changed = map[string]time.Time{}
	}
	op, key := strings.ToLower(r.Method), strings.TrimPrefix(strings.TrimPrefix(r.URL.Path, "/bucket"), "/")
	if r.URL.Query().Has("list-type") {
		op = "list"
	}
	s.last[op] = r
	if slices.Contains(s.limited, op) {
		if time.Since(s.changed[key]) < time.Second {
			s3Error(w, http.StatusTooManyRequests, "SlowDown")
			return
		}
		s.changed[key] = time.Now()
	}
	switch {
	case s.intercept != nil:
		s.intercept(w, r)
	case op == s.deny:
		s3Error(w, http.StatusForbidden, "AccessDenied")
	case r.URL.Query().Has("location"):
		fmt.Fprint(w, "<LocationConstraint>asked</LocationConstraint>")
	case op == "list":
		fmt.Fprint(w, `<?xml version="1.0"?><ListBucketResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/">`)
		for key, data := range s.objects {
			if strings.HasPrefix(key, r.URL.Query().Get("prefix")) {
				fmt.Fprintf(w, "<Contents><Key>%s</Key><Size>%d</Size></Contents>", key, len(data))
			}
		}
		fmt.Fprint(w, "</ListBucketResult>")
	case op == "put":
		s.put(w, r, key)
	case op == "delete":
		delete(s.objects, key)
		w.WriteHeader(http.StatusNoContent)
	case s.objects[key] == nil:
		s3Error(w, http.StatusNotFound, "NoSuchKey")
	default:
		http.ServeContent(w, r, "", time.Unix(1e9, 0), bytes.NewReader(s.objects[key]))
	}
}

func (s *fakeS3) put(w http.ResponseWriter, r *http.Request, key string) {
	body, _ := io.ReadAll(r.Body)
	if s.damage {
		body[0] ^= 1
	}
	sum := md5.Sum(body)
	for header, right := range map[string][]byte{
		crcHeader: binary.BigEndian.AppendUint32(nil, crc32.Checksum(body, crc32.MakeTable(crc32.Castagnoli))), md5Header: sum[:],
	} {
		switch sent := r.Header.Get(header); {
		case sent == "" || s.checksums[header] == "ignore":
		case s.checksums[header] == "echo":
			w.Header().Set(header, sent)
		case s.checksums[header] == "reject":
			s3Error(w, http.StatusNotImplemented, "NotImplemented")
			return
		case sent != base64.StdEncoding.EncodeToString(right):
			s3Error(w, http.StatusBadRequest, "BadDigest")
			return
		}
	}
	s.objects[key] = body
	w.Header().Set("ETag", `"opaque"`)
	if s.checksums[sseHeader] != "ignore" {
		w.Header()[sseHeader] = r.Header[sseHeader]
	}
}

func TestUploadHasOnlyASignedCRC(t *testing.T) {
	server := new(fakeS3)
	must(t, open(t, server.start(t)).Put(t.Context(), "k", []byte("123456789")))
	h := server.request("put").Header
	got := []string{h.Get(crcHeader), h.Get("X-Amz-Content-Sha256"), h.Get(md5Header), h.Get(sseHeader)}
	if fmt.Sprint(got) != "[4waSgw== UNSIGNED-PAYLOAD  ]" || !strings.Contains(h.Get("Authorization"), "x-amz-checksum-crc32c") || server.request("get") != nil {
		t.Errorf("headers %v, read back by %v", h, server.request("get"))
	}
}

func TestDamagedUploadFailsOnEveryStore(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ crc, md5, warning string }{
		{}, {crc: "ignore", warning: "Content-MD5"}, {crc: "echo", warning: "Content-MD5"}, {crc: "reject", warning: "Content-MD5"},
		{"ignore", "ignore", "reading back"}, {"reject", "echo", "reading back"}, {"reject", "reject", "reading back"},
	} {
		for _, damagedFromTheStart := range []bool{false, true} {
			server := &fakeS3{checksums: map[string]string{crcHeader: c.crc, md5Header: c.md5}, damage: damagedFromTheStart}
			var logged bytes.Buffer
			store, err := objectstore.OpenWithLogger(server.start(t), zerolog.New(&logged))
			must(t, err)
			if !damagedFromTheStart {
				must(t, objectstore.Check(t.Context(), store, "0"))
				if !strings.Contains(logged.String(), c.warning) || (c.warning == "") != (logged.Len() == 0) {
					t.Errorf("%+v: logged %q", c, &logged)
				}
			}
			server.set(func() { server.damage = true })
			if err := store.Put(t.Context(), "k", []byte("1234")); err == nil || keys(t, store, "") != nil {
				t.Errorf("%+v: error %v, keys %q", c, err, keys(t, store, ""))
			}
		}
	}
}

func TestOutageDoesNotDecideTheVerification(t *testing.T) {
	t.Parallel()
	server := &fakeS3{intercept: func(w http.ResponseWriter, _ *http.Request) { s3Error(w, http.StatusServiceUnavailable, "SlowDown") }}
	store := open(t, server.start(t))
	if store.Put(t.Context(), "k", []byte("1")) == nil || server.request("put").Header.Get(crcHeader) == "" {
		t.Errorf("the probe went on to %v", server.request("put").Header)
	}
	server.set(func() { server.intercept = nil })
	if must(t, store.Put(t.Context(), "k", []byte("1"))); server.request("put").Header.Get(crcHeader) == "" {
		t.Error("the upload has no CRC")
	}
}

func TestSuccessOfAnotherServerIsAnError(t *testing.T) {
	t.Parallel()
	var requests sync.WaitGroup // each retries for a moment
	for name, page := range map[string]string{
		"sign-in form": "<html><body>Sign in</body></html>", "empty": "", "JSON": `{"ok":true}`,
		"list of buckets": "<ListAllMyBucketsResult><Buckets/></ListAllMyBucketsResult>", "truncated": "<ListBucketResult><Name>",
	} {
		server := new(fakeS3)
		store := open(t, server.start(t))
		must(t, store.Put(t.Context(), "k", []byte("1")))
		server.set(func() { server.intercept = func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, page) } })
		for op, request := range map[string]func() error{
			"list":   func() error { _, err := store.List(t.Context(), ""); return err },
			"get":    func() error { _, err := store.Get(t.Context(), "k", 0, objectstore.ToEnd); return err },
			"put":    func() error { return store.Put(t.Context(), "k", []byte("2")) },
			"delete": func() error { return store.Delete(t.Context(), "k") },
		} {
			requests.Go(func() {
				if err := request(); err == nil || errors.Is(err, objectstore.ErrNotFound) {
					t.Errorf("%s, %s: %v", name, op, err)
				}
			})
		}
	}
	requests.Wait()
}

func TestCheckNamesTheDeniedOperation(t *testing.T) {
	for op, permission := range map[string]string{"put": "s3:PutObject", "list": "s3:ListBucket", "get": "s3:GetObject", "delete": "s3:DeleteObject"} {
		err := objectstore.Check(t.Context(), open(t, (&fakeS3{deny: op}).start(t)), "0")
		if text := fmt.Sprint(err); !strings.HasPrefix(text, op+" checks/0") || strings.Count(text, "s3:") != 1 || !strings.Contains(text, permission) ||
			errors.Is(err, objectstore.ErrCannotDelete) != (op == "delete") {
			t.Errorf("without %s: %v", permission, err)
		}
	}
}

func TestServerSideEncryption(t *testing.T) {
	const arn = "arn:aws:kms:r:1:key/K"
	for setting, want := range map[string]string{"aes256": "AES256 ", "aws:kms": "aws:kms ", arn + "\n": "aws:kms " + arn} {
		server := new(fakeS3)
		cfg := server.start(t)
		cfg.Encryption = setting
		must(t, objectstore.Check(t.Context(), open(t, cfg), "0"))
		if h := server.request("put").Header; h.Get(sseHeader)+" "+h.Get(sseHeader+"-Aws-Kms-Key-Id") != want || server.request("get").Header.Get(sseHeader) != "" {
			t.Errorf("%q: headers %v", setting, h)
		}
	}
}

func TestNoRecordsGoToAStoreThatIgnoresEncryption(t *testing.T) {
	t.Parallel()
	cfg := (&fakeS3{checksums: map[string]string{sseHeader: "ignore"}}).start(t)
	cfg.Encryption = "alias/k"
	store := open(t, cfg)
	if err := store.Put(t.Context(), "k", []byte("1")); !strings.Contains(fmt.Sprint(err), "does not confirm the encryption") || keys(t, store, "k") != nil {
		t.Errorf("error %v, keys %q", err, keys(t, store, "k"))
	}
}

func TestHostStyleWithAPrivateCA(t *testing.T) {
	fake := new(fakeS3)
	server := httptest.NewUnstartedServer(fake) // its certificate is for *.example.com
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	original := minio.DefaultTransport
	defer func() { minio.DefaultTransport = original }()
	minio.DefaultTransport = func(secure bool) (*http.Transport, error) { // resolves no name
		transport, err := original(secure)
		transport.Proxy, transport.DialContext = nil, func(context.Context, string, string) (net.Conn, error) {
			return net.Dial("tcp", server.Listener.Addr().String())
		}
		return transport, err
	}
	cfg := objectstore.Config{URL: "s3://bucket/p", Endpoint: "https://example.com", HostStyle: true, AccessKey: "a", SecretKey: "s"}
	if err := objectstore.Check(t.Context(), open(t, cfg), "0"); !strings.Contains(fmt.Sprint(err), "archive-ca-file") {
		t.Errorf("without the CA: %v", err)
	}
	cfg.CAFile = writeFile(t, "\ufeff"+string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	must(t, objectstore.Check(t.Context(), open(t, cfg), "0"))
	if r := fake.request("put"); r.Host+r.URL.Path != "bucket.example.com/p/checks/0" {
		t.Errorf("put %s%s", r.Host, r.URL.Path)
	}
}

func writeFile(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func TestCredentialsOfCommands(t *testing.T) {
	server := new(fakeS3)
	endpoint := server.start(t).Endpoint
	config := writeFile(t, "[default]\nregion = home\n[profile other]\nregion = away\nendpoint_url = http://127.0.0.1:1"+
		"\n[profile role]\nrole_arn = r\ncredential_source = Ec2InstanceMetadata\n[profile bare]\noutput = json\n")
	shared := writeFile(t, "[default]\r\naws_access_key_id = D\r\naws_secret_access_key = s\r\n[other]\nAWS_ACCESS_KEY_ID=O\naws_secret_access_key=s\naws_session_token=o\n")
	original := minio.DefaultTransport
	defer func() { minio.DefaultTransport = original }()
	minio.DefaultTransport = func(bool) (*http.Transport, error) { // keeps a regression from reaching Amazon
		return &http.Transport{DialContext: func(_ context.Context, network, address string) (net.Conn, error) {
			if "http://"+address != endpoint {
				return nil, errors.New("unexpected address " + address)
			}
			return net.Dial(network, address)
		}}, nil
	}
	t.Setenv("AWS_CONFIG_FILE", config) // minio-go reads the process's environment
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", shared)
	fromProfile := writeFile(t, "[profile other]\nendpoint_url = "+endpoint)
	const aws = "AWS_ACCESS_KEY_ID=A AWS_SECRET_ACCESS_KEY=s AWS_SESSION_TOKEN=a "
	for variables, want := range map[string]string{
		"":                   "key D, region home, token .",
		aws:                  "key A, region home, token a.",
		aws + "AWS_REGION=x": "key A, region x, token a.",
		aws + "SKEIN_ARCHIVE_ACCESS_KEY=S SKEIN_ARCHIVE_SECRET_KEY=s":                               "key S, region asked, token .",
		aws + "SKEIN_ARCHIVE_ACCESS_KEY=S SKEIN_ARCHIVE_SECRET_KEY=s SKEIN_ARCHIVE_SESSION_TOKEN=t": "key S, region asked, token t.",
		aws + "SKEIN_ARCHIVE_ACCESS_KEY=S":                                                          "needs SKEIN_ARCHIVE_ACCESS_KEY and",
		"AWS_PROFILE=other":                                                                         "key O, region away, token o.",
		"AWS_PROFILE=other AWS_ENDPOINT_URL= AWS_CONFIG_FILE=" + fromProfile:                        "key O, region asked, token o.",
		"AWS_PROFILE=role":                   "assumes a role",
		"AWS_PROFILE=bare":                   "it has no keys",
		"AWS_PROFILE=typo":                   `no AWS profile "typo"`,
		"AWS_ACCESS_KEY_ID=A":                "must be set together",
		"SKEIN_ARCHIVE_HOST_STYLE=sometimes": "SKEIN_ARCHIVE_HOST_STYLE",
		"AWS_SHARED_CREDENTIALS_FILE=" + writeFile(t, "[default]\nhunter2\n"): "every line must be",
	} {
		env := map[string]string{"AWS_CONFIG_FILE": config, "AWS_SHARED_CREDENTIALS_FILE": shared, "AWS_ENDPOINT_URL": endpoint}
		for _, variable := range strings.Fields(variables) {
			name, value, _ := strings.Cut(variable, "=")
			env[name] = value
		}
		if env["SKEIN_ARCHIVE_ACCESS_KEY"] != "" {
			env["SKEIN_ARCHIVE_ENDPOINT"] = endpoint
		}
		store, err := objectstore.OpenFromEnvironment(objectstore.Config{URL: "s3://bucket"}, func(name string) string { return env[name] })
		var got string
		if err == nil {
			_, err = store.List(t.Context(), "")
		}
		if err == nil {
			h := server.request("list").Header
			scope := strings.Split(strings.TrimPrefix(h.Get("Authorization"), "AWS4-HMAC-SHA256 Credential="), "/")
			got = fmt.Sprintf("key %s, region %s, token %s.", scope[0], scope[2], h.Get("X-Amz-Security-Token"))
		}
		if got = cmp.Or(got, fmt.Sprint(err)); !strings.Contains(got, want) || strings.Contains(got, "hunter2") {
			t.Errorf("%s: %s, want %s", variables, got, want)
		}
	}
}
