// Package kube installs deploy/helm with Helm on a real Kubernetes control plane: etcd, kube-apiserver, the
// controllers of StatefulSets, Jobs, EndpointSlices and autoscalers, the garbage collector, and CoreDNS with its
// usual cache. RBAC is on, so brokers have the rights that the chart gives them and no others.
//
// Node stands in for the kubelets. It runs each pod as a process of the test harness, in a network
// namespace with a new address, with its environment, Secrets, service account, readiness probe and grace
// period.
//
// The tests need root, etcd (Debian's etcd-server), kcat, and micromamba to install the rest:
//
//	go test -tags kube -timeout 60m ./test/faults/kube
//	go test -tags cluster,kube -run Kubernetes -v ./test/faults/cluster
package kube
