//go:build cluster

package security

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
)

// BenchmarkGroupsCPU compares a broker's CPU time for each request of one record, between a token without
// groups and one with 200, which all have an ACL. Groups are named as in Keycloak or as in Entra. "padded" is
// a token of the same length without groups, so it shows the cost of receiving a long header.
//
//	go test -tags cluster ./test/features/security -run '^$' -bench GroupsCPU -benchtime 1x
func BenchmarkGroupsCPU(b *testing.B) {
	security := harness.NewSecurity(b)
	company, settings := startCompany(b)
	settings["SKEIN_KAFKA_PORT"] = fmt.Sprint(harness.KafkaPort)
	broker := harness.Start(b, harness.Options{Security: security, Env: settings})
	broker.CreateTopic(b, benchTopic, 1, "")
	acls := []core.ACL{{Principal: "OIDC:ann", Resource: core.ResourceTopic, Name: benchTopic, Operation: core.OpWrite}}
	groups := map[string][]string{}
	for i := range 200 {
		for style, name := range map[string]string{"names": fmt.Sprint("team-", i), "ids": uuid.NewString()} {
			groups[style] = append(groups[style], name)
			acls = append(acls, core.ACL{Principal: "Group:" + name, Resource: core.ResourceTopic, Name: name, Prefix: true, Operation: core.OpAll})
		}
	}
	body, _ := json.Marshal(map[string]any{"acls": acls}) // plain values always encode
	broker.Must(b, 204, "POST", harness.AdminPort, "/v1/acls", string(body))
	record := benchRecords(1)[0].Value

	overHTTP := func(port int) func(token string) benchSender {
		return func(token string) benchSender {
			transport := &http.Transport{TLSClientConfig: security.ClientTLS(b, ""), MaxIdleConnsPerHost: benchSenders}
			b.Cleanup(transport.CloseIdleConnections)
			return func(int) (int, error) {
				req, err := http.NewRequest("POST", broker.URL(port, "/v1/topic/"+benchTopic+"/messages"), strings.NewReader(string(record)))
				if err != nil {
					return 0, err
				}
				req.Header.Set("Authorization", "Bearer "+token)
				resp, err := transport.RoundTrip(req)
				if err != nil {
					return 0, err
				}
				defer resp.Body.Close()
				text, err := io.ReadAll(resp.Body)
				if resp.StatusCode != http.StatusOK {
					return 0, fmt.Errorf("%s: %s", resp.Status, text)
				}
				return 1, err
			}
		}
	}
	overKafka := func(token string) benchSender {
		var clients []*kgo.Client
		for range benchSenders { // a shared client would batch their records
			client, err := kgo.NewClient(kgo.SeedBrokers(broker.Addr(harness.KafkaPort)), kgo.DialTLSConfig(security.ClientTLS(b, "")),
				kgo.SASL(oauth.Auth{Token: token}.AsMechanism()), kgo.ProducerLinger(0))
			if err != nil {
				b.Fatal(err)
			}
			b.Cleanup(client.Close)
			clients = append(clients, client)
		}
		return func(i int) (int, error) {
			return 1, clients[i].ProduceSync(b.Context(), &kgo.Record{Topic: benchTopic, Value: record}).FirstErr()
		}
	}

	for _, protocol := range []struct {
		name string
		open func(token string) benchSender
	}{{"kafka", overKafka}, {"client-port", overHTTP(harness.AdminPort)}, {"producer-port", overHTTP(harness.ProducePort)}} {
		for _, style := range []string{"names", "ids"} {
			b.Run(protocol.name+"/"+style, func(b *testing.B) {
				var senders [3]benchSender
				for i, c := range []claims{nil, {"groups": groups[style]}, {"unused": groups[style]}} {
					senders[i] = protocol.open(company.token(b, c))
					sendForTurn(b, senders[i]) // warm up
				}
				var cpu, requests [3]float64
				for b.Loop() {
					for range benchTurns {
						for i, send := range senders {
							before := broker.CPU(b)
							requests[i] += float64(sendForTurn(b, send))
							cpu[i] += float64(broker.CPU(b) - before)
						}
					}
				}
				none, many, padded := cpu[0]/requests[0], cpu[1]/requests[1], cpu[2]/requests[2]
				b.ReportMetric(0, "ns/op")
				b.ReportMetric(none, "none-ns/request")
				b.ReportMetric(many/none, "groups/none")
				b.ReportMetric(many/padded, "groups/padded")
			})
		}
	}
}
