package kube

import (
	"cmp"
	"fmt"
	"strconv"
	"time"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/discovery"
)

// statefulSet is what counts here of an object of apps/v1.
type statefulSet struct {
	Metadata struct {
		Name              string    `json:"name"`
		Generation        int64     `json:"generation"`
		CreationTimestamp time.Time `json:"creationTimestamp"`
	} `json:"metadata"`
	Spec struct {
		Replicas    *int   `json:"replicas"` // 1 where it is missing
		ServiceName string `json:"serviceName"`
		Ordinals    struct {
			Start int `json:"start"`
		} `json:"ordinals"`
	} `json:"spec"`
}

// generations is how many generations of a StatefulSet fit between two seconds of its creation.
const generations = 1_000_000

// epoch grows with each change of the StatefulSet (R4). The generation of an object that was deleted and made again begins at 1, as
// when the size of volumes is changed, so the second of its creation comes first.
func (s *statefulSet) epoch() int64 {
	return max(s.Metadata.CreationTimestamp.Unix(), 0)*generations + s.Metadata.Generation
}

// cluster is the list of brokers that s makes. Errors wrap topology.ErrInvalid. No replicas make no list: all pods stop, and the
// cluster is as large as before when they are back.
func (s *statefulSet) cluster(namespace string) (discovery.Cluster, error) {
	replicas := *cmp.Or(s.Spec.Replicas, new(1))
	switch {
	case replicas < 1 || replicas > token.MaxSize:
		return discovery.Cluster{}, fmt.Errorf("%w spec.replicas: %d; a cluster has 1 to %d brokers", topology.ErrInvalid, replicas, token.MaxSize)
	case s.Spec.Ordinals.Start != 0:
		return discovery.Cluster{}, fmt.Errorf("%w spec.ordinals.start: %d; the first broker must be 0", topology.ErrInvalid, s.Spec.Ordinals.Start)
	case s.Spec.ServiceName == "":
		return discovery.Cluster{}, fmt.Errorf("%w spec.serviceName: must name the headless Service of the brokers", topology.ErrInvalid)
	}
	hosts := make([]string, replicas)
	for i := range hosts {
		hosts[i] = s.Metadata.Name + "-" + strconv.Itoa(i) + "." + s.Spec.ServiceName + "." + namespace
	}
	return discovery.Cluster{Epoch: s.epoch(), Hosts: hosts}, nil
}
