package nodetest

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
)

// API is a test's client of the HTTP and SQS routes. Like a load balancer, it sends each request to
// the next broker. It never repeats a request. It is safe for concurrent use.
type API struct {
	Servers func() []string // URLs of the running brokers

	t    testing.TB
	http *http.Client
	turn atomic.Uint32
}

// Response is a complete HTTP response.
type Response struct {
	Status int
	Header http.Header
	Body   string
}

// API returns a client of the running brokers that reports failures to t.
func (c *Cluster) API(t testing.TB) *API { return &API{Servers: c.URLs, t: t, http: c.HTTP} }

// ConnectAPI returns a client of brokers that listen on real sockets.
func ConnectAPI(t testing.TB, servers func() []string) *API {
	client := &http.Client{Timeout: 2 * timeout, Transport: &http.Transport{MaxIdleConnsPerHost: 64}}
	t.Cleanup(client.CloseIdleConnections)
	return &API{Servers: servers, t: t, http: client}
}

// At returns a client that sends all requests to one broker.
func (a *API) At(server string) *API {
	return &API{Servers: func() []string { return []string{server} }, t: a.t, http: a.http}
}

// Through returns a client of the same brokers that sends its requests with client.
func (a *API) Through(client *http.Client) *API {
	return &API{Servers: a.Servers, t: a.t, http: client}
}

// OnPolarStreamsPort returns a client of the same brokers' consumer ports, on which consumers
// acknowledge implicitly.
func (a *API) OnPolarStreamsPort() *API {
	a.t.Helper()
	ports := Decode[struct{ ClientPort, ConsumerPort int }](a.t, a.Want(http.StatusOK, "GET /v1/brokers", ""))
	servers := func() (urls []string) {
		for _, url := range a.Servers() {
			host := strings.TrimSuffix(url, strconv.Itoa(ports.ClientPort))
			urls = append(urls, host+strconv.Itoa(ports.ConsumerPort))
		}
		return urls
	}
	return &API{Servers: servers, t: a.t, http: a.http}
}

// Next returns the URL of the broker whose turn it is, or "" if none is running.
func (a *API) Next() string {
	servers := a.Servers()
	if len(servers) == 0 {
		return ""
	}
	return servers[int(a.turn.Add(1))%len(servers)]
}

// Try sends a request such as "GET /v1/topics". header alternates names and values. After an error,
// the status is 0.
func (a *API) Try(request, body string, header ...string) (Response, error) {
	server := a.Next()
	if server == "" {
		return Response{}, errors.New("no broker is running")
	}
	method, path, _ := strings.Cut(request, " ")
	req, err := http.NewRequest(method, server+path, strings.NewReader(body))
	if err != nil {
		return Response{}, err
	}
	for pair := range slices.Chunk(header, 2) {
		req.Header.Set(pair[0], pair[1])
	}
	resp, err := a.http.Do(req)
	if err != nil {
		return Response{}, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return Response{}, err
	}
	return Response{resp.StatusCode, resp.Header, string(text)}, nil
}

// Do is like Try, but fails the test if there is no response.
func (a *API) Do(request, body string, header ...string) Response {
	a.t.Helper()
	r, err := a.Try(request, body, header...)
	if err != nil {
		a.t.Fatal(err)
	}
	return r
}

// Want is like Do, but also fails the test if the response has another status.
func (a *API) Want(status int, request, body string, header ...string) Response {
	a.t.Helper()
	r := a.Do(request, body, header...)
	if r.Status != status {
		a.t.Fatalf("%.200s %.200s: status %d, want %d: %s", request, body, r.Status, status, r.Body)
	}
	return r
}

// SQS performs an operation of the SQS protocol.
func (a *API) SQS(operation string, request sqstest.Request) (*sqstest.Response, error) {
	client := sqstest.Client{Endpoint: a.Next(), HTTP: a.http}
	return client.Call(a.t.Context(), operation, request)
}

// Decode returns the JSON body of a response.
func Decode[T any](t testing.TB, r Response) (v T) {
	t.Helper()
	if err := json.Unmarshal([]byte(r.Body), &v); err != nil {
		t.Fatalf("decode %.200q: %v", r.Body, err)
	}
	return v
}
