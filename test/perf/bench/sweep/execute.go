package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const stepTimeout = time.Minute

var httpMethods = []string{http.MethodGet, http.MethodHead, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete}

// execute runs one step without placeholders, and returns its response. Any rejection is an error.
func (c *cluster) execute(ctx context.Context, step string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	step, expected, _ := strings.Cut(step, " => ")
	response, err := c.dispatch(ctx, step, expected)
	if err == nil && !bytes.Contains(response, []byte(expected)) {
		err = fmt.Errorf("the response lacks %q", expected)
	}
	return response, err
}

// dispatch reads an event stream up to the expected text, and any other response to its end.
func (c *cluster) dispatch(ctx context.Context, step, expected string) ([]byte, error) {
	kind, rest, _ := strings.Cut(step, " ")
	target, body, _ := strings.Cut(rest, " ")
	switch {
	case kind == "broker":
		return c.command(ctx, rest)
	case kind == "go":
		return c.callGo(ctx, rest)
	case programs[kind] != nil && c.interpreter != nil:
		return c.interpreter.call(rest)
	case kind == "kafka":
		return c.kafkaRequest(ctx, target, body)
	case kind == "sqs":
		header := http.Header{"Content-Type": {"application/x-amz-json-1.0"}, "X-Amz-Target": {"AmazonSQS." + target}}
		return c.request(ctx, http.MethodPost, "/", header, body, expected)
	case slices.Contains(httpMethods, kind):
		header := http.Header{"Content-Type": {"application/json"}, "Authorization": {c.authorization}}
		return c.request(ctx, kind, target, header, body, expected)
	}
	return nil, fmt.Errorf("unknown kind of step %q", kind)
}

func (c *cluster) request(ctx context.Context, method, target string, header http.Header, body, expected string) ([]byte, error) {
	if strings.HasPrefix(target, "/") {
		target = c.url + target
	}
	request, err := http.NewRequestWithContext(ctx, method, target, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header = header
	response, err := c.http.Transport.RoundTrip(request) // a redirect's target would be another row
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if strings.HasPrefix(response.Header.Get("Content-Type"), "text/event-stream") {
		return readUntil(response.Body, expected)
	}
	content, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode >= http.StatusBadRequest {
		err = fmt.Errorf("%s: %s", response.Status, content)
	}
	return content, err
}

// readUntil returns the first line that contains text. Without a text, it reads nothing.
func readUntil(stream io.Reader, text string) (line []byte, err error) {
	lines := bufio.NewReader(stream)
	for err == nil && !bytes.Contains(line, []byte(text)) {
		line, err = lines.ReadBytes('\n')
	}
	return line, err
}

// command runs the broker's binary. The text after " < " is its input.
func (c *cluster) command(ctx context.Context, line string) ([]byte, error) {
	arguments, input, _ := strings.Cut(line, " < ")
	cmd := exec.CommandContext(ctx, c.binary, strings.Fields(arguments)...)
	cmd.Dir = c.dir
	cmd.Env = []string{"HOME=" + c.dir, "PATH=/usr/bin:/bin", "SKEIN_BROKER=" + c.url, "SKEIN_TOKEN=" + c.token}
	cmd.Stdin = strings.NewReader(input)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	output, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%w: %s", err, &stderr)
	}
	return output, nil
}

var kafkaError = regexp.MustCompile(`"ErrorCode":-?[1-9]\d*(,"ErrorMessage":"[^"]*")?`)

// kafkaRequest sends the JSON form of a request of package kmsg, and returns that of the response.
func (c *cluster) kafkaRequest(ctx context.Context, name, body string) ([]byte, error) {
	var request kmsg.Request
	for key := range int16(kmsg.MaxKey + 1) {
		if kmsg.NameForKey(key) == name {
			request = kmsg.RequestForKey(key)
		}
	}
	if request == nil {
		return nil, fmt.Errorf("unknown Kafka request %q", name)
	}
	decoder := json.NewDecoder(strings.NewReader(body))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(request); err != nil {
		return nil, err
	}
	response, err := c.kafka.SeedBrokers()[0].Request(ctx, request)
	if err != nil {
		return nil, err
	}
	content, err := json.Marshal(response)
	if rejection := kafkaError.Find(content); rejection != nil {
		return nil, fmt.Errorf("the response has %s", rejection)
	}
	return content, err
}
