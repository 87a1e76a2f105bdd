package conf

import "net/netip"

func setPodIP(s *Settings, v string) (err error) {
	if s.PodIP, err = netip.ParseAddr(v); v != "" && (err != nil || s.PodIP.IsUnspecified()) {
		return errNotAllowed
	}
	return nil
}

// checkPod rejects the settings of a pod outside Kubernetes.
func (s *Settings) checkPod(given map[string]value, _ system) error {
	if s.ZoneNode != "" && s.StatefulSet == "" {
		return refuse("zone-node", given["zone-node"], "requires stateful-set")
	}
	if s.PodIP.IsValid() && s.StatefulSet == "" {
		return refuse("pod-ip", given["pod-ip"], "requires stateful-set")
	}
	return nil
}
