package api

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"

	"github.com/skeinmq/skein/internal/topology"
)

// Cluster is the state of the cluster as one broker sees it.
type Cluster struct {
	ID          string            `json:"clusterId"`
	Size        int               `json:"size"`
	Epoch       int64             `json:"epoch"`
	Brokers     []Broker          `json:"brokers"`
	Waits       string            `json:"waits"` // for whom, until the cluster has begun
	Ranges      []Range           `json:"ranges"`
	Generations []json.RawMessage `json:"generations"`
	Storage     Storage           `json:"storage"`

	FeatureLevels topology.FeatureLevels `json:"featureLevels"`
}

// Broker is one broker of a Cluster.
type Broker struct {
	Ordinal  int      `json:"ordinal"`
	Host     string   `json:"host"`
	Ready    bool     `json:"ready"`
	Reasons  []string `json:"reasons"`
	Leaving  bool     `json:"leaving"` // it is no part of the cluster any more, and hands over what it has
	Troubles []struct {
		What string `json:"what"`
		Do   string `json:"do"`
	} `json:"troubles"` // what somebody should see to, also where it is ready
	Version string         `json:"version"`
	Disk    string         `json:"disk"`
	Run     string         `json:"run"`
	Started string         `json:"started"`
	Ports   map[string]int `json:"ports"`
}

// Generation is one tenure of a range of the ring.
type Generation struct {
	Start     string `json:"start"` // tokens
	End       string `json:"end"`
	Version   int    `json:"version"`
	Leader    int    `json:"leader"`
	Followers []int  `json:"followers"`
	Parents   []struct {
		Start   string `json:"start"`
		Version int    `json:"version"`
	} `json:"parents"`
	TxLeader    int    `json:"txLeader"`
	Tx          string `json:"tx"`
	ClusterSize int    `json:"clusterSize"`
	Timestamp   int64  `json:"timestamp"` // ms since the epoch
	Reason      string `json:"reason"`
}

// Range is a range of the ring and how its replicas stand.
type Range struct {
	Generation Generation `json:"generation"`
	State      string     `json:"state"` // open, between or waiting
	Waits      string     `json:"waits"`
	Replicas   []Replica  `json:"replicas"`
}

// Replica is one replica of a range as its leader sees it.
type Replica struct {
	Ordinal    int    `json:"ordinal"`
	Role       string `json:"role"`
	Connected  bool   `json:"connected"`
	InStep     bool   `json:"inStep"`
	LagRecords int64  `json:"lagRecords"`
	LagBytes   int64  `json:"lagBytes"`
	Missing    int64  `json:"missing"`
}

// Storage is the disk of the broker that answered; sizes in bytes.
type Storage struct {
	Dir     string `json:"dir"`
	Bytes   int64  `json:"bytes"`
	Free    int64  `json:"free"`
	Reserve int64  `json:"reserve"`
	Full    bool   `json:"full"`
	Flush   string `json:"flush"`
}

// Cluster asks for the state of the cluster, also as it came.
func (c *Client) Cluster(ctx context.Context) (Cluster, json.RawMessage, error) {
	const path = "/v1/cluster"
	var raw json.RawMessage
	if err := c.getJSON(ctx, path, &raw); err != nil {
		return Cluster{}, nil, err
	}
	var out Cluster
	return out, raw, decode(path, raw, &out)
}

// Generations asks for the history of the ranges that cover a token or a key; of the whole ring when both are empty. Also
// as it came.
func (c *Client) Generations(ctx context.Context, token, key string) ([]Generation, json.RawMessage, error) {
	q := url.Values{}
	if token != "" {
		q.Set("token", token)
	}
	if key != "" {
		q.Set("key", key)
	}
	path := "/v1/generations"
	if len(q) > 0 {
		path += "?" + q.Encode()
	}
	var raw json.RawMessage
	if err := c.getJSON(ctx, path, &raw); err != nil {
		return nil, nil, err
	}
	var out []Generation
	return out, raw, decode(path, raw, &out)
}

// Discovery is the answer of docs/wire.md 2.1.
type Discovery struct {
	Length             int      `json:"length"`
	Names              []string `json:"names"`
	BaseName           string   `json:"baseName"`
	ServiceName        string   `json:"serviceName"`
	ProducerPort       int      `json:"producerPort"`
	ProducerBinaryPort int      `json:"producerBinaryPort"`
	ConsumerPort       int      `json:"consumerPort"`
}

// Discover asks which brokers there are and which ports they have.
func (c *Client) Discover(ctx context.Context) (Discovery, error) {
	var d Discovery
	return d, c.getJSON(ctx, "/v1/brokers", &d)
}

// Upgrade raises the cluster to the latest feature level.
func (c *Client) Upgrade(ctx context.Context) (levels topology.FeatureLevels, _ error) {
	_, err := c.sendJSON(ctx, http.MethodPost, "/v1/cluster/upgrade", struct{}{}, &levels)
	return levels, err
}
