// A consumer that sets only its group and topic. See consumer_defaults_test.go.
package main

import (
	"bytes"
	"context"
	"fmt"
	"log"
	"net/http"
	"net/url"
	"os"

	"github.com/skeinmq/skein/client"
)

func main() {
	gateway, err := url.Parse(os.Getenv("SKEIN_URL"))
	if err != nil {
		log.Fatal(err)
	}
	// The client polls each leader directly. As a proxy, the gateway sees those polls too.
	c, err := client.New(client.Config{Servers: []string{gateway.String()}, Proxy: http.ProxyURL(gateway)})
	if err != nil {
		log.Fatal(err)
	}
	log.Fatal(c.Consume(context.Background(), client.ConsumerConfig{Group: "billing", Topics: []string{"orders"}}, handle))
}

func handle(_ context.Context, record *client.Record) error {
	response, err := http.Post(os.Getenv("SERVICE_URL"), "text/plain", bytes.NewReader(record.Value))
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("the service returned %s", response.Status)
	}
	return nil
}
