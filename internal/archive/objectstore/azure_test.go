package objectstore

import (
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const (
	azureURL = "azblob://account/container/p"
	azureSAS = "sv=1&sig=hunter2"
)

func openAzure(t *testing.T, cfg Config) Store {
	t.Helper()
	store, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return store
}

func TestInvalidAzureSettings(t *testing.T) {
	t.Setenv("AZURE_CLIENT_ID", "") // restores it
	os.Unsetenv("AZURE_CLIENT_ID")
	for cfg, want := range map[Config]string{
		{URL: "azblob://container"}:                                              "a storage account and a container",
		{URL: "azblob://account.blob.core.windows.net/container"}:                "a storage account and a container",
		{URL: azureURL + "?" + azureSAS}:                                         "must not contain credentials",
		{URL: azureURL}:                                                          "exactly one of",
		{URL: azureURL, SecretKey: "aaaa", SessionToken: azureSAS}:               "exactly one of",
		{URL: azureURL, SessionToken: azureSAS, WorkloadIdentity: true}:          "exactly one of",
		{URL: azureURL, SecretKey: azureSAS}:                                     "must be an account key",
		{URL: azureURL, AccessKey: "hunter2"}:                                    "belongs in archive-secret-key",
		{URL: azureURL, SessionToken: "hunter2"}:                                 "must be a SAS token",
		{URL: azureURL, SessionToken: "https://127.0.0.1/container?" + azureSAS}: "must be a SAS token",
		{URL: azureURL, SessionToken: azureSAS, Encryption: "AES256"}:            "do not apply",
		{URL: azureURL, WorkloadIdentity: true}:                                  "needs AZURE_CLIENT_ID",
		{URL: azureURL, WorkloadIdentity: true, Endpoint: "http://127.0.0.1:1"}:  "needs an https",
	} {
		if _, err := Open(cfg); !strings.Contains(fmt.Sprint(err), want) || strings.Contains(fmt.Sprint(err), "hunter2") {
			t.Errorf("%+v: %v, want %q", cfg, err, want)
		}
	}
}

// What a proxy or a failing server says is neither a success nor a missing object, and errors omit the token.
func TestAzureResponsesOfOtherServers(t *testing.T) {
	for name, respond := range map[string]func(w http.ResponseWriter, r *http.Request){
		"not found": func(w http.ResponseWriter, r *http.Request) { http.Error(w, r.URL.String(), 404) },
		"sign-in":   func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<html><body>Sign in</body></html>") },
		"empty":     func(http.ResponseWriter, *http.Request) {},
		"other XML": func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `<?xml version="1.0"?><a/>`) },
		"created":   func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(201) },
		"redirect": func(w http.ResponseWriter, r *http.Request) {
			http.Redirect(w, r, r.URL.String(), http.StatusTemporaryRedirect)
		},
		"reset": func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := httptest.NewServer(http.HandlerFunc(respond))
			defer server.Close()
			store := openAzure(t, Config{URL: azureURL, Endpoint: server.URL, SessionToken: azureSAS})
			errs := make(chan error)
			go func() { _, err := store.Get(t.Context(), "a", 0, ToEnd); errs <- err }()
			go func() { _, err := store.List(t.Context(), ""); errs <- err }()
			go func() { errs <- store.Put(t.Context(), "a", []byte("a")) }()
			go func() { errs <- store.Delete(t.Context(), "a") }()
			for range 4 {
				if err := <-errs; err == nil || errors.Is(err, ErrNotFound) || strings.Contains(err.Error(), "hunter2") {
					t.Errorf("error %v", err)
				}
			}
		})
	}
}

func blobListing(next string, blobs ...string) string {
	return "<EnumerationResults><Blobs>" + strings.Join(blobs, "") + "</Blobs><NextMarker>" + next + "</NextMarker></EnumerationResults>"
}

func blobEntry(name, metadata string) string {
	return "<Blob><Name>" + name + "</Name><Properties><Last-Modified>Fri, 02 Jan 2026 03:04:05 GMT</Last-Modified>" +
		"<Content-Length>1</Content-Length></Properties><Metadata>" + metadata + "</Metadata></Blob>"
}

func TestAzureListing(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if version := fmt.Sprint(r.Header.Values("X-Ms-Version")); version != "[2026-04-06]" {
			t.Errorf("API version %s; an account may lack a newer one", version)
		}
		w.Header().Set("Content-Type", "application/xml")
		switch q := r.URL.Query(); {
		case q.Get("startFrom") != "p/b c":
			fmt.Fprint(w, blobListing("", blobEntry("p/directory", "<hdi_isfolder>true</hdi_isfolder>")))
		case q.Get("marker") == "":
			fmt.Fprint(w, blobListing("second")) // as at the boundary of a partition
		default:
			fmt.Fprint(w, blobListing("third", blobEntry("p/b c", ""), blobEntry("p/d", "")))
		}
	}))
	defer server.Close()
	store := openAzure(t, Config{URL: azureURL, Endpoint: server.URL, SessionToken: azureSAS})
	if page, more, err := store.ListPage(t.Context(), "", "b c"); err != nil || !more || len(page) != 1 || page[0].Key != "d" {
		t.Errorf("%v, more %t, %v", page, more, err)
	}
	if _, err := store.List(t.Context(), ""); !strings.Contains(fmt.Sprint(err), "hierarchical namespace") {
		t.Errorf("a listing with a directory: %v", err)
	}
}

// onlyHost fails requests to any other host than a test's server.
type onlyHost struct {
	t      *testing.T
	server *httptest.Server
}

func (o onlyHost) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Host != o.server.Listener.Addr().String() {
		o.t.Errorf("a request to %s", r.URL.Host)
		return nil, errors.New("not sent")
	}
	return o.server.Client().Transport.RoundTrip(r)
}

// One mock is both Microsoft Entra, which exchanges the pod's token, and the storage account.
func TestAzureWorkloadIdentity(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/tenant/v2.0/.well-known/openid-configuration":
			fmt.Fprintf(w, `{"token_endpoint":"%s/token","authorization_endpoint":"%[1]s/authorize","issuer":"%[1]s/v2.0"}`, "https://"+r.Host+"/tenant")
		case r.URL.Path == "/tenant/token" && r.FormValue("client_assertion") == "of the pod" && r.FormValue("client_id") == "client" &&
			strings.Contains(r.FormValue("scope"), "storage.azure.com"):
			fmt.Fprint(w, `{"access_token":"granted","expires_in":3600,"token_type":"Bearer"}`)
		case r.Header.Get("Authorization") == "Bearer granted":
			w.WriteHeader(http.StatusAccepted)
		default:
			w.WriteHeader(http.StatusBadRequest)
		}
	}))
	defer server.Close()
	defer func(c *http.Client) { identityClient = c }(identityClient)
	identityClient = &http.Client{Transport: onlyHost{t, server}}
	token, ca := filepath.Join(t.TempDir(), "token"), filepath.Join(t.TempDir(), "ca.crt")
	if err := errors.Join(os.WriteFile(token, []byte("of the pod"), 0o600),
		os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600)); err != nil {
		t.Fatal(err)
	}
	for name, value := range map[string]string{
		"AZURE_AUTHORITY_HOST": server.URL, "AZURE_TENANT_ID": "tenant", "AZURE_CLIENT_ID": "client", "AZURE_FEDERATED_TOKEN_FILE": token,
	} {
		t.Setenv(name, value)
	}
	cfg := Config{URL: azureURL, Endpoint: server.URL, CAFile: ca}
	if _, err := Open(cfg); err == nil {
		t.Error("the identity is used without being asked for")
	}
	cfg.WorkloadIdentity = true
	if err := openAzure(t, cfg).Delete(t.Context(), "a"); err != nil {
		t.Error(err)
	}
}
