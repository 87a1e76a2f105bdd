//go:build integration

package health

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/base/certs"
	"github.com/skeinmq/skein/internal/base/wait"
)

func serviceNuisances() []nuisance {
	return []nuisance{
		registryHangs(), identityProviderHangs(),
		webhooksMisbehave("webhooks-hang", "timeout after", func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }),
		webhooksMisbehave("webhooks-drip", "status 500", dripError),
	}
}

// An outage makes a server accept requests, and never respond.
type outage struct{ isOn atomic.Bool }

func (o *outage) serve(response string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if o.isOn.Load() {
			<-r.Context().Done()
			return
		}
		fmt.Fprint(w, response)
	}
}

// registryHangs stops an external schema registry. Only the clients of a schema that no broker has used wait.
func registryHangs() nuisance {
	const topic, newTopic = "sales", "refunds"
	const produceNew = "POST /v1/topic/" + newTopic + "/messages?schema=latest"
	var down outage
	return nuisance{
		name: "registry-hangs", strict: true, flags: []string{"--schema-registry-url=http://" + receiverAddr + "/registry"},
		lasts: 80 * time.Second, // a parsed schema is refreshed after a minute
		// A restarted broker has used no schema.
		excludes: []string{usesRestart},
		prepare: func(s *scene) {
			const version = `{"subject":"sales-value","version":1,"id":7,"schema":"\"string\""}`
			s.receiver.Handle("/registry/", down.serve(version))
			s.receiver.Handle("/registry/schemas/ids/7/versions", down.serve("["+version+"]"))
			for _, name := range []string{topic, newTopic} {
				s.do("POST /v1/topics", fmt.Sprintf(`{"name":%q,"partitions":1}`, name))
			}
			api := s.bystanders.api
			for _, choice := range []string{"latest", "7"} {
				request := fmt.Sprintf("POST /v1/topic/%s/messages?schema=%s", topic, choice)
				s.useAtEachBroker(request, `"first"`)
				produce := func(_ context.Context, _, value string) error {
					_, err := send(api, request, value, "Content-Type", "application/json")
					return err
				}
				s.guests = append(s.guests, bystander{name: "schema-" + strings.Replace(choice, "7", "id", 1), topic: topic, produce: produce})
			}
			s.guests = append(s.guests, bystander{name: "decoder", topic: topic, consume: readPages(api, topic, "&decode=true")})
		},
		start:    func(*scene) { down.isOn.Store(true) },
		named:    unavailable(produceNew, `"a"`, "external schema registry", "Content-Type", "application/json"),
		cure:     func(*scene) { down.isOn.Store(false) },
		caughtUp: succeeds(produceNew, `"a"`, "Content-Type", "application/json"),
	}
}

// useAtEachBroker sends a request with a JSON body to every broker.
func (s *scene) useAtEachBroker(request, body string) {
	for _, url := range s.URLs() {
		_, err := send(s.operator.At(url), request, body, "Content-Type", "application/json")
		s.must(err)
	}
}

const issuerHost = "127.0.3.2"

// identityProviderHangs stops an OIDC issuer just after it has added a key. Only that key's tokens wait.
func identityProviderHangs() nuisance {
	const issuer = "https://" + issuerHost
	var down outage
	var identity certs.Pair
	var rotated atomic.Bool
	var strangers *process
	oldKey, newKey := newSigningKey("old"), newSigningKey("new")
	return nuisance{
		name: "identity-provider-hangs", strict: true, uses: []string{usesAccounts}, lasts: 80 * time.Second, // keys are refreshed after a minute
		// A restarted broker has no keys.
		excludes: []string{usesRestart},
		setup: func(st *stage) {
			ca, err := certs.NewAuthority("CA", time.Now().Add(year))
			if err == nil {
				identity, err = ca.Issue("issuer", time.Now().Add(year), issuerHost)
			}
			if err != nil {
				st.t.Fatal(err)
			}
			st.withAccounts()
			st.flags = append(st.flags, "--oidc-issuer="+issuer, "--oidc-audience=skein", "--oidc-ca-file="+st.writeFile("issuer.pem", string(ca.Cert)))
		},
		prepare: func(s *scene) {
			mux := http.NewServeMux()
			mux.Handle("/.well-known/openid-configuration", down.serve(fmt.Sprintf(`{"issuer":%q,"jwks_uri":"%[1]s/keys"}`, issuer)))
			mux.HandleFunc("/keys", func(w http.ResponseWriter, r *http.Request) {
				keys := oldKey.public()
				if rotated.Load() {
					keys += "," + newKey.public()
				}
				down.serve(`{"keys":[`+keys+`]}`)(w, r)
			})
			s.serveTLS(issuerHost+":443", identity, mux)
			s.allow("OIDC:app", "write", "topic", eventsTopic)
			for _, url := range s.URLs() {
				s.expect("fetching the keys", func(*scene) error {
					_, err := send(s.operator.At(url), "GET /v1/whoami", "", oldKey.login(issuer)...)
					return err
				})
			}
			produce := func(_ context.Context, _, value string) error {
				_, err := send(s.bystanders.api, "POST /v1/topic/"+eventsTopic+"/messages", value, oldKey.login(issuer)...)
				return err
			}
			s.guests = append(s.guests, bystander{name: "oidc-producer", topic: eventsTopic, produce: produce})
		},
		start: func(s *scene) {
			down.isOn.Store(true)
			rotated.Store(true)
			strangers = s.insist(10, "GET /v1/whoami", newKey.login(issuer)...)
		},
		named: func(s *scene) error {
			return unavailable("GET /v1/whoami", "", "cannot fetch the issuer's keys", newKey.login(issuer)...)(s)
		},
		cure: func(*scene) {
			down.isOn.Store(false)
			strangers.kill()
		},
		caughtUp: func(s *scene) error { return succeeds("GET /v1/whoami", "", newKey.login(issuer)...)(s) },
	}
}

func (s *scene) serveTLS(addr string, identity certs.Pair, handler http.Handler) {
	certificate, err := tls.X509KeyPair(identity.Cert, identity.Key)
	s.must(err)
	listener, err := s.Network.Listen(addr)
	s.must(err)
	server := &http.Server{Handler: handler}
	go func() {
		_ = server.Serve(tls.NewListener(listener, &tls.Config{Certificates: []tls.Certificate{certificate}}))
	}()
	s.t.Cleanup(func() { server.Close() })
}

type signingKey struct {
	id      string
	private ed25519.PrivateKey
}

func newSigningKey(id string) signingKey {
	return signingKey{id, ed25519.NewKeyFromSeed(fmt.Appendf(nil, "%*s", ed25519.SeedSize, id))}
}

var encodeJOSE = base64.RawURLEncoding.EncodeToString

// public returns the key as a JWK.
func (k signingKey) public() string {
	return fmt.Sprintf(`{"kty":"OKP","crv":"Ed25519","kid":%q,"x":%q}`, k.id, encodeJOSE(k.private.Public().(ed25519.PublicKey)))
}

// login returns a header with a new token, which no broker has cached.
func (k signingKey) login(issuer string) []string {
	header := fmt.Appendf(nil, `{"alg":"EdDSA","kid":%q}`, k.id)
	claims := fmt.Appendf(nil, `{"iss":%q,"aud":"skein","sub":"app","exp":%d}`, issuer, time.Now().Add(time.Hour).Unix())
	signed := encodeJOSE(header) + "." + encodeJOSE(claims)
	return []string{"Authorization", "Bearer " + signed + "." + encodeJOSE(ed25519.Sign(k.private, []byte(signed)))}
}

// webhooksMisbehave has several webhooks at the bystander's receiver, each with more jobs than it takes at once.
func webhooksMisbehave(name, pushError string, misbehave http.HandlerFunc) nuisance {
	const webhooks, jobs = 8, 60
	var isCured atomic.Bool
	var accepted atomic.Int64
	queueName := func(i int) string { return fmt.Sprint(name, "-", i) }
	return nuisance{
		name: name, strict: true, lasts: 20 * time.Second, // beyond the timeout of a request
		setup: func(st *stage) {
			for i := range webhooks {
				st.addWebhook(queueName(i))
			}
		},
		start: func(s *scene) {
			s.do("POST /v1/topics", fmt.Sprintf(`{"name":%q,"partitions":1}`, name))
			s.do("POST /v1/topic/"+name+"/messages", strings.Repeat("1\n", jobs), "Content-Type", "application/x-ndjson")
			for i := range webhooks {
				s.receiver.HandleFunc("/"+queueName(i), func(w http.ResponseWriter, r *http.Request) {
					_, _ = io.Copy(io.Discard, r.Body) // or the server would not notice a disconnect
					if isCured.Load() {
						accepted.Add(1)
						return
					}
					misbehave(w, r)
				})
				s.do("PUT /v1/queues/"+queueName(i), fmt.Sprintf(`{"topics":[%q],"push":%q,"from":"earliest"}`, name, queueName(i)))
			}
		},
		named: shows("GET /v1/queues/"+queueName(0), pushError),
		cure:  func(*scene) { isCured.Store(true) },
		caughtUp: func(*scene) error {
			if n := accepted.Load(); n < webhooks*jobs {
				return fmt.Errorf("the webhooks have accepted %d of %d jobs", n, webhooks*jobs)
			}
			return nil
		},
	}
}

// dripError sends a response that never ends.
func dripError(w http.ResponseWriter, r *http.Request) {
	w.WriteHeader(http.StatusInternalServerError)
	for wait.Sleep(r.Context(), 2*time.Second) {
		fmt.Fprint(w, ".")
		_ = http.NewResponseController(w).Flush()
	}
}
