// Package sqstest is a minimal client of SQS's two protocols, for tests that need only Go.
package sqstest

import (
	"bytes"
	"context"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
)

// Client makes one attempt at each call. It is safe for concurrent use.
type Client struct {
	Endpoint string       // the URL of a broker's client port
	HTTP     *http.Client // nil means http.DefaultClient
	Key      *Key         // signs each call; nil means unsigned
	Query    bool         // use the query protocol, without Key
}

// Request is the members of a request.
type Request = map[string]any

// Error is an error response.
type Error struct {
	Status  int
	Code    string `xml:"Error>Code"` // in JSON, of the header x-amzn-query-error
	Type    string `json:"__type"`
	Message string `json:"message" xml:"Error>Message"`
}

func (e *Error) Error() string { return fmt.Sprintf("%d %s: %s", e.Status, e.Code, e.Message) }

// CodeOf returns the code of an error response, and "" for any other error or nil.
func CodeOf(err error) string {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	return ""
}

// Message is a received message.
type Message struct {
	MessageID              string `json:"MessageId"`
	ReceiptHandle          string
	Body                   string
	MD5OfBody              string
	Attributes             map[string]string
	MessageAttributes      map[string]Attribute
	MD5OfMessageAttributes string
}

// Attribute is a message attribute.
type Attribute struct {
	DataType    string
	StringValue string `json:",omitempty"`
	BinaryValue []byte `json:",omitempty"`
}

// Response has the members of the responses of all operations.
type Response struct {
	QueueURL   string   `json:"QueueUrl"`
	QueueURLs  []string `json:"QueueUrls"`
	NextToken  string
	Attributes map[string]string
	Tags       map[string]string
	Messages   []Message
	TaskHandle string
	Results    []MoveTask

	Result
	Successful []Result
	Failed     []Result
}

// MoveTask is an element of the response to ListMessageMoveTasks.
type MoveTask struct {
	TaskHandle    string
	Status        string
	Moved         int64 `json:"ApproximateNumberOfMessagesMoved"`
	ToMove        int64 `json:"ApproximateNumberOfMessagesToMove"`
	FailureReason string
}

// Result is the outcome of a send, or of an entry of a batch.
type Result struct {
	ID                     string `json:"Id"`
	MessageID              string `json:"MessageId"`
	SequenceNumber         string
	MD5OfMessageBody       string
	MD5OfMessageAttributes string

	Code        string
	SenderFault bool
}

// Call performs an operation. A queue's name serves as its QueueUrl. The error is an *Error if the broker
// has responded.
func (c *Client) Call(ctx context.Context, operation string, request Request) (*Response, error) {
	body, err := json.Marshal(request)
	if err != nil {
		return nil, err
	}
	if c.Query {
		body, err = Form(operation, body)
		if err != nil {
			return nil, err
		}
	}
	return c.CallRaw(ctx, operation, body)
}

// CallRaw is like Call, but takes the body as it is sent.
func (c *Client) CallRaw(ctx context.Context, operation string, body []byte) (*Response, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, c.Endpoint, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	if c.Query {
		request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		return c.Do(request)
	}
	request.Header.Set("Content-Type", "application/x-amz-json-1.0")
	request.Header.Set("X-Amz-Target", "AmazonSQS."+operation)
	if c.Key != nil {
		c.Key.Sign(request, body, time.Now())
	}
	return c.Do(request)
}

// Do sends a complete request, and parses its response.
func (c *Client) Do(request *http.Request) (*Response, error) {
	client := c.HTTP
	if client == nil {
		client = http.DefaultClient
	}
	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return nil, err
	}
	isXML := strings.HasPrefix(response.Header.Get("Content-Type"), "text/xml")
	if response.StatusCode != http.StatusOK {
		e := &Error{Status: response.StatusCode}
		e.Code, _, _ = strings.Cut(response.Header.Get("X-Amzn-Query-Error"), ";")
		if isXML {
			err = xml.Unmarshal(body, e)
		} else {
			err = json.Unmarshal(body, e)
		}
		if err != nil {
			e.Message = string(body)
		}
		return nil, e
	}
	result := new(Response)
	if isXML {
		err = ParseXML(body, result)
	} else {
		err = json.Unmarshal(body, result)
	}
	if err != nil {
		return nil, fmt.Errorf("malformed response %.200q: %w", body, err)
	}
	return result, nil
}
