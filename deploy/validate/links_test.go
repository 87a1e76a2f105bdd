package validate

import (
	"slices"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
)

func TestLinksSecretIsMounted(t *testing.T) {
	for _, security := range []string{"", managed} {
		pod := typed[appsv1.StatefulSet](t, release{}.upgrade(t, chart, "links: {secret: mine}\n"+security)["statefulsets/skein"]).Spec.Template.Spec
		broker := pod.Containers[0]
		if !slices.ContainsFunc(pod.Volumes, func(v corev1.Volume) bool { return v.Name == "links" && v.Secret.SecretName == "mine" }) ||
			!slices.Contains(broker.VolumeMounts, corev1.VolumeMount{Name: "links", MountPath: "/etc/skein/links", ReadOnly: true}) ||
			!slices.Contains(broker.Env, corev1.EnvVar{Name: "SKEIN_LINKS_FILE", Value: "/etc/skein/links/links.yaml"}) {
			t.Errorf("volumes %v, mounts %v, environment %v", pod.Volumes, broker.VolumeMounts, broker.Env)
		}
	}
}
