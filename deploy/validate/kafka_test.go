package validate

import (
	"crypto/x509"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"sigs.k8s.io/yaml"
)

func TestUpgradesKeepTheKafkaPortAsItIs(t *testing.T) {
	for _, dir := range []string{chart, chartWithReusedValues(t)} {
		r := release{}
		for i, step := range []struct {
			values string
			open   bool
		}{
			{"{}", true},
			{"{}", true},
			{"kafka: {enabled: false}", false}, // like a release of a chart without Kafka
			{"{}", false},
			{"kafka: {enabled: auto}", false},
			{"kafka: {enabled: true}", true},
			{"{}", true},
		} {
			r = r.upgrade(t, dir, step.values)
			for _, key := range []string{"statefulsets/skein", "services/skein", "services/skein-brokers", "networkpolicys/skein"} {
				if open := strings.Contains(strings.ToLower(fmt.Sprint(r[key])), "kafka"); open != step.open {
					t.Errorf("step %d, %s: Kafka port in %s = %v, want %v", i, step.values, key, open, step.open)
				}
			}
			delete(r, "statefulsets/skein") // as when enlarging the volumes
		}
	}
}

func TestExternalKafkaAddresses(t *testing.T) {
	for _, tc := range []struct {
		external, advertised, lastHost string
		lastNodePort                   int32
	}{
		{"host: 'mq-{ordinal}.example.com'", "mq-{ordinal}.example.com", "mq-4.example.com", 0},
		{"type: NodePort, host: 192.0.2.1", "192.0.2.1:{ordinal+31090}", "192.0.2.1", 31094},
		{"type: NodePort, host: example.com, firstNodePort: 30000", "example.com:{ordinal+30000}", "example.com", 30004},
	} {
		t.Run(tc.advertised, func(t *testing.T) {
			text := `
security: {enabled: true, peerTLSSecret: peers}
networkPolicyFrom: {clients: [{ipBlock: {cidr: 192.0.2.0/24}}]}
kafka: {external: {enabled: true, annotations: {broker: '{ordinal}'}, ` + tc.external + "}}"
			dir := chartWithReusedValues(t)
			r := release{}.upgrade(t, dir, "replicas: 5"+text)

			broker := typed[appsv1.StatefulSet](t, r["statefulsets/skein"]).Spec.Template.Spec.Containers[0]
			for name, value := range map[string]string{"SKEIN_KAFKA_EXTERNAL_PORT": "9094", "SKEIN_KAFKA_EXTERNAL_ADVERTISE": tc.advertised} {
				if !slices.Contains(broker.Env, corev1.EnvVar{Name: name, Value: value}) {
					t.Errorf("want %s=%s in %v", name, value, broker.Env)
				}
			}
			const last = "services/skein-kafka-4"
			service := typed[corev1.Service](t, r[last])
			port := service.Spec.Ports[0]
			if service.Spec.Selector[appsv1.StatefulSetPodNameLabel] != "skein-4" || service.Annotations["broker"] != "4" {
				t.Errorf("the Service is not that of broker 4: %v", r[last])
			}
			if port.NodePort != tc.lastNodePort || !slices.Contains(broker.Ports, corev1.ContainerPort{Name: port.TargetPort.StrVal, ContainerPort: port.Port}) {
				t.Errorf("port = %+v, want node port %d and one of %v", port, tc.lastNodePort, broker.Ports)
			}
			clients := typed[networkingv1.NetworkPolicy](t, r["networkpolicys/skein"]).Spec.Ingress[0]
			if clients.From[0].IPBlock == nil || *clients.Ports[len(clients.Ports)-1].Port != port.TargetPort {
				t.Errorf("the rule for clients does not cover the port: %v", clients)
			}
			if err := r.verify(t, "SKEIN_TLS", r.file(t, "SKEIN_CA_FILE"), tc.lastHost, x509.ExtKeyUsageServerAuth); err != nil {
				t.Error(err)
			}
			if stopped := r.upgrade(t, dir, "replicas: 0"+text); !reflect.DeepEqual(stopped[last], r[last]) {
				t.Errorf("stopping the cluster changed the Service to %v", stopped[last])
			}
		})
	}
}

func TestOneExternalKafkaAddress(t *testing.T) {
	for _, tc := range []struct {
		serviceType, advertised, trafficPolicy string
		nodePort                               int32
	}{
		{"LoadBalancer", "mq.example.com", "Cluster", 0},
		{"NodePort", "mq.example.com:31090", "Cluster", 31090},
		{"ClusterIP", "mq.example.com", "", 0},
	} {
		t.Run(tc.serviceType, func(t *testing.T) {
			text := `
security: {enabled: true, peerTLSSecret: peers}
kafka: {external: {enabled: true, relay: true, host: mq.example.com, type: ` + tc.serviceType + "}}"
			r := release{}.upgrade(t, chart, "replicas: 3"+text)
			broker := typed[appsv1.StatefulSet](t, r["statefulsets/skein"]).Spec.Template.Spec.Containers[0]
			for name, value := range map[string]string{"SKEIN_KAFKA_EXTERNAL_RELAY": "true", "SKEIN_KAFKA_EXTERNAL_ADVERTISE": tc.advertised} {
				if !slices.Contains(broker.Env, corev1.EnvVar{Name: name, Value: value}) {
					t.Errorf("want %s=%s in %v", name, value, broker.Env)
				}
			}
			const key = "services/skein-kafka"
			spec := typed[corev1.Service](t, r[key]).Spec
			if !reflect.DeepEqual(spec.Selector, typed[corev1.Service](t, r["services/skein"]).Spec.Selector) || spec.PublishNotReadyAddresses ||
				string(spec.ExternalTrafficPolicy) != tc.trafficPolicy || spec.Ports[0].NodePort != tc.nodePort {
				t.Errorf("want a Service of all ready brokers, got %+v", spec)
			}
			if err := r.verify(t, "SKEIN_TLS", r.file(t, "SKEIN_CA_FILE"), "Mq.example.com", x509.ExtKeyUsageServerAuth); err != nil {
				t.Error(err)
			}
			for _, replicas := range []string{"6", "null"} {
				scaled := r.upgrade(t, chart, "replicas: "+replicas+text)
				if len(scaled) != len(r) || !reflect.DeepEqual(scaled[key], r[key]) || !reflect.DeepEqual(scaled["secrets/skein-tls"], r["secrets/skein-tls"]) {
					t.Errorf("replicas: %s changed the Services or the certificate", replicas)
				}
			}
		})
	}
}

func TestInvalidKafkaValues(t *testing.T) {
	const external = "external: {enabled: true, host: 'mq-{ordinal}'}"
	for _, tc := range []struct{ values, want string }{
		{"kafka: {enabled: maybe}", "enabled"},
		{"settings: {kafka-port: 9092}", "kafka-port"},
		{"kafka: {external: {enabled: true}}", "kafka.external.host"},
		{"kafka: {external: {enabled: true, host: example.com}}", "must contain {ordinal}"},
		{"kafka: {external: {enabled: true, relay: true, host: 'mq-{ordinal}'}}", "remove {ordinal}"},
		{"kafka: {external: {enabled: true, type: ClusterIP, host: 'mq-{ordinal}'}}", "needs kafka.external.relay"},
		{"kafka: {external: {host: 'example.com:9094'}}", "host"},
		{"kafka: {enabled: false, " + external + "}", "needs kafka.enabled"},
		{"replicas: null\nkafka: {" + external + "}", "needs a replica count"},
	} {
		if _, err := Chart(chart, "skein", "prod", templateValues(t, tc.values)); err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: error = %v, want %q", tc.values, err, tc.want)
		}
	}
}

func TestComposePublishesTheAdvertisedKafkaPorts(t *testing.T) {
	var compose struct {
		Services map[string]struct {
			Environment map[string]string
			Ports       []string
		}
	}
	if err := yaml.Unmarshal([]byte(readFile(t, "../../docker-compose.yaml")), &compose); err != nil {
		t.Fatal(err)
	}
	for i := range 3 {
		s := compose.Services[fmt.Sprint("skein-", i)]
		advertised := strings.ReplaceAll(s.Environment["SKEIN_KAFKA_EXTERNAL_ADVERTISE"], "{ordinal+9092}", fmt.Sprint(9092+i))
		if want := advertised + ":" + s.Environment["SKEIN_KAFKA_EXTERNAL_PORT"]; !slices.Contains(s.Ports, want) {
			t.Errorf("broker %d publishes %v, want %s", i, s.Ports, want)
		}
	}
}
