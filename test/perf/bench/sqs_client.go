package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"strings"
)

// jobBatch is the largest batch of SQS.
const jobBatch = 10

// A jobProtocol makes one request for each step of a batch of jobs.
type jobProtocol interface {
	send(c *jobConn, values [][]byte) error
	receive(c *jobConn, limit int) (receipts []string, err error)
	delete(c *jobConn, receipts []string) error
}

// A jobConn is a keep-alive connection for one queue. It bypasses http.Client, like postProducer.
type jobConn struct {
	net.Conn
	responses *bufio.Reader
	queue     string
}

// dialJobs returns a connection that fails at ctx's deadline.
func dialJobs(ctx context.Context, addr, queue string) (*jobConn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	deadline, _ := ctx.Deadline()
	return &jobConn{conn, bufio.NewReader(conn), queue}, conn.SetDeadline(deadline)
}

// post decodes the JSON response into out, unless either is empty. Each line of headers ends with CRLF.
func (c *jobConn) post(path, headers string, body []byte, out any) error {
	const format = "POST %s HTTP/1.1\r\nHost: %s\r\n%sContent-Length: %d\r\n\r\n%s"
	if _, err := fmt.Fprintf(c, format, path, c.RemoteAddr(), headers, len(body), body); err != nil {
		return err
	}
	response, err := readBody(http.ReadResponse(c.responses, nil))
	if err != nil || out == nil || len(response) == 0 {
		return err
	}
	return json.Unmarshal(response, out)
}

// sqsHeaders have the shape of an SDK's. No server verifies the signature, because authentication is off.
var sqsHeaders = "Content-Type: application/x-amz-json-1.0\r\nX-Amz-Date: 20260101T000000Z\r\n" +
	"Authorization: AWS4-HMAC-SHA256 Credential=bench/20260101/us-east-1/sqs/aws4_request, " +
	"SignedHeaders=content-type;host;x-amz-date;x-amz-target, Signature=" + strings.Repeat("0", 64) + "\r\n"

func (c *jobConn) callSQS(operation string, request, out any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	return c.post("/", "X-Amz-Target: AmazonSQS."+operation+"\r\n"+sqsHeaders, body, out)
}

func (c *jobConn) queueURL() string {
	return fmt.Sprintf("http://%s/000000000000/%s", c.RemoteAddr(), c.queue)
}

type sqsProtocol struct{}

type sqsEntry struct {
	ID            string `json:"Id"`
	MessageBody   string `json:",omitempty"`
	ReceiptHandle string `json:",omitempty"`
}

func (p sqsProtocol) send(c *jobConn, values [][]byte) error {
	var entries []sqsEntry
	for i, value := range values {
		entries = append(entries, sqsEntry{ID: strconv.Itoa(i), MessageBody: string(value)})
	}
	return p.callBatch(c, "SendMessageBatch", entries)
}

// receive asks for the delivery count, which a native receive always returns.
func (sqsProtocol) receive(c *jobConn, limit int) (receipts []string, _ error) {
	request := map[string]any{
		"QueueUrl": c.queueURL(), "MaxNumberOfMessages": limit, "WaitTimeSeconds": 1,
		"MessageSystemAttributeNames": []string{"ApproximateReceiveCount"},
	}
	var response struct{ Messages []sqsEntry }
	err := c.callSQS("ReceiveMessage", request, &response)
	for _, message := range response.Messages {
		receipts = append(receipts, message.ReceiptHandle)
	}
	return receipts, err
}

func (p sqsProtocol) delete(c *jobConn, receipts []string) error {
	var entries []sqsEntry
	for i, receipt := range receipts {
		entries = append(entries, sqsEntry{ID: strconv.Itoa(i), ReceiptHandle: receipt})
	}
	return p.callBatch(c, "DeleteMessageBatch", entries)
}

func (sqsProtocol) callBatch(c *jobConn, operation string, entries []sqsEntry) error {
	var response struct{ Successful, Failed []json.RawMessage }
	if err := c.callSQS(operation, map[string]any{"QueueUrl": c.queueURL(), "Entries": entries}, &response); err != nil {
		return err
	}
	if len(response.Successful) != len(entries) {
		return fmt.Errorf("%s succeeded for %d of %d entries: %s", operation, len(response.Successful), len(entries), response.Failed)
	}
	return nil
}

type nativeProtocol struct{}

// send asks for no receipts, which is the cheapest form, although SQS returns ids and checksums.
func (nativeProtocol) send(c *jobConn, values [][]byte) error {
	return c.post("/v1/topic/"+c.queue+"/messages", "Content-Type: application/x-ndjson\r\n", bytes.Join(values, []byte("\n")), nil)
}

func (nativeProtocol) receive(c *jobConn, limit int) (receipts []string, _ error) {
	var jobs []struct{ Receipt string }
	err := c.post(fmt.Sprintf("/v1/queues/%s/receive?topic=%[1]s&maxRecords=%d&wait=1s", c.queue, limit), "", nil, &jobs)
	for _, job := range jobs {
		receipts = append(receipts, job.Receipt)
	}
	return receipts, err
}

func (nativeProtocol) delete(c *jobConn, receipts []string) error {
	body, err := json.Marshal(map[string][]string{"receipts": receipts})
	if err != nil {
		return err
	}
	return c.post("/v1/queues/"+c.queue+"/ack", "Content-Type: application/json\r\n", body, nil)
}
