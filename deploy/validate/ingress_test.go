package validate

import (
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
)

const ingressKey = "ingresss/skein" // a release appends "s" to the kind

func TestIngress(t *testing.T) {
	for _, dir := range []string{chart, chartWithReusedValues(t)} {
		if (release{}).upgrade(t, dir, "{}")[ingressKey] != nil {
			t.Error("there is an Ingress by default")
		}
		r := release{}.upgrade(t, dir, "ingress: {enabled: true, host: mq.example.com, className: edge, tlsSecret: mq, annotations: {a: b}}")
		ingress := typed[networkingv1.Ingress](t, r[ingressKey])
		rule, tls := ingress.Spec.Rules[0], ingress.Spec.TLS[0]
		if rule.Host != "mq.example.com" || tls.Hosts[0] != rule.Host || tls.SecretName != "mq" ||
			*ingress.Spec.IngressClassName != "edge" || ingress.Annotations["a"] != "b" {
			t.Errorf("the Ingress ignores its values: %v", r[ingressKey])
		}
		backend := rule.HTTP.Paths[0].Backend.Service
		ports := typed[corev1.Service](t, r["services/"+backend.Name]).Spec.Ports
		if !slices.ContainsFunc(ports, func(p corev1.ServicePort) bool { return p.Name == backend.Port.Name && p.Port == 9250 }) {
			t.Errorf("the backend %v is not port 9250 of %v", backend, ports)
		}
	}
}
