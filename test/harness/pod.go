package harness

import (
	"cmp"
	"strconv"
)

// Pod is what a process finds around it on Kubernetes.
type Pod struct {
	Name    string // its host name
	Account string // folder with the token, ca.crt and namespace of its service account
	Hosts   string // file that stands in for /etc/hosts, where names of services are found
	Resolv  string // instead of Hosts: file that stands in for /etc/resolv.conf
	APIHost string // of the API server; default 127.0.0.1
	APIPort int
}

// surroundings makes those of a pod, and becomes its process. /run is the pod's own, so that nothing is left on this machine.
const surroundings = `set -e
hostname "$1"
mount --bind "$3" "$4"
mount -t tmpfs none /run
mkdir -p /run/secrets/kubernetes.io/serviceaccount
mount --bind "$2" /run/secrets/kubernetes.io/serviceaccount
shift 4
exec "$@"`

// Become makes o start the broker in the surroundings of p, with env (needs root). Without a network namespace, it binds to an address
// of its own. It learns its ordinal and the other brokers as on Kubernetes.
func (p Pod) Become(o *Options, env map[string]string) {
	names, target := p.Hosts, "/etc/hosts"
	if p.Resolv != "" {
		names, target = p.Resolv, "/etc/resolv.conf"
	}
	o.Wrapper = []string{"unshare", "--mount", "--uts", "sh", "-c", surroundings, "pod", p.Name, p.Account, names, target}
	o.Env = map[string]string{
		"SKEIN_BROKERS": "", "SKEIN_BROKERS_FILE": "", "SKEIN_ORDINAL": "", "SKEIN_BIND": o.Host,
		"SKEIN_AUTH":              "", // as in the image, so that the manifest must set it
		"KUBERNETES_SERVICE_HOST": cmp.Or(p.APIHost, "127.0.0.1"), "KUBERNETES_SERVICE_PORT": strconv.Itoa(p.APIPort),
	}
	if o.Netns != "" {
		o.Wrapper, o.Env["SKEIN_BIND"] = append([]string{"ip", "netns", "exec", o.Netns}, o.Wrapper...), ""
	}
	for name, value := range env {
		o.Env[name] = value
	}
	o.Env["SKEIN_DATA_DIR"] = o.Dir
}
