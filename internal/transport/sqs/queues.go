package sqs

import (
	"encoding/base64"
	"strings"

	"github.com/skeinmq/skein/internal/core/topology"
)

type getQueueURLRequest struct{ QueueName string }

func getQueueURL(c *call, r *getQueueURLRequest) (response queueURLResponse, _ error) {
	if r.QueueName == "" {
		return response, missingParameter("QueueName")
	}
	if !canExist(r.QueueName) {
		return response, impossibleQueue(r.QueueName)
	}
	if _, err := c.findQueue(queueRef{r.QueueName}); err != nil {
		return response, err
	}
	return queueURLResponse{c.queueURL(r.QueueName)}, nil
}

func deleteQueue(c *call, r *queueRef) (empty, error) {
	name, err := c.queueName(*r)
	if err != nil {
		return empty{}, err
	}
	return empty{}, c.Broker.SQSQueues.DeleteSQSQueue(c.ctx, c.caller, name)
}

// purgeQueue seeks, because SQS also purges the messages that are in flight.
func purgeQueue(c *call, r *queueRef) (empty, error) {
	q, err := c.findQueue(*r)
	if err != nil {
		return empty{}, err
	}
	seek := topology.SeekRequest{Topic: q.Name, To: topology.SeekLatest, Force: true}
	_, err = c.Broker.GroupAdmin.SeekGroup(c.ctx, c.caller, q.Name, seek)
	return empty{}, err
}

// paging selects a page of a list of queues. Without MaxResults, the page has all of them.
type paging struct {
	MaxResults *int64
	NextToken  string // the last name of the previous page, in base64
}

// listPage returns the URLs of the selected queues, and the token of the next page if there is one.
// If deadLetterTopic is set, it selects only queues with that dead-letter topic.
func (c *call) listPage(p paging, deadLetterTopic string, isSelected func(*topology.Queue) bool) (urls []string, nextToken string, _ error) {
	const maxPageSize = 1000
	limit, err := optionalInt("MaxResults", p.MaxResults, 1, maxPageSize, -1)
	if err != nil {
		return nil, "", err
	}
	decoded, err := base64.StdEncoding.DecodeString(p.NextToken)
	if err != nil {
		return nil, "", invalidValue("Invalid NextToken value.")
	}
	queues, err := c.Broker.SQSQueues.ListSQSQueues(c.ctx, c.caller, deadLetterTopic)
	if err != nil {
		return nil, "", err
	}

	urls = []string{}
	last := string(decoded)
	for i := range queues {
		q := &queues[i]
		if q.Name <= last || !isSelected(q) {
			continue
		}
		if int64(len(urls)) == limit {
			return urls, base64.StdEncoding.EncodeToString([]byte(last)), nil
		}
		urls = append(urls, c.queueURL(q.Name))
		last = q.Name
	}
	return urls, "", nil
}

type listQueuesRequest struct {
	QueueNamePrefix string
	paging
}

type listQueuesResponse struct {
	QueueURLs []string `json:"QueueUrls,omitempty"`
	NextToken string   `json:",omitempty"`
}

func listQueues(c *call, r *listQueuesRequest) (listQueuesResponse, error) {
	hasPrefix := func(q *topology.Queue) bool { return strings.HasPrefix(q.Name, r.QueueNamePrefix) }
	urls, nextToken, err := c.listPage(r.paging, "", hasPrefix)
	return listQueuesResponse{urls, nextToken}, err
}

type listSourcesRequest struct {
	queueRef
	paging
}

type listSourcesResponse struct {
	QueueURLs []string `json:"queueUrls"`
	NextToken string   `json:",omitempty"`
}

func listDeadLetterSources(c *call, r *listSourcesRequest) (listSourcesResponse, error) {
	target, err := c.findQueue(r.queueRef)
	if err != nil {
		return listSourcesResponse{}, err
	}
	urls, nextToken, err := c.listPage(r.paging, target.Name, hasRedrivePolicy)
	return listSourcesResponse{urls, nextToken}, err
}
