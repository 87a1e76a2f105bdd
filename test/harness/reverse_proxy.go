package harness

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// ReverseProxies are the programs for which docs/deploy/proxy.md has a section "Use NAME".
var ReverseProxies = []string{"nginx", "HAProxy", "Caddy"}

// ManualSection returns the code blocks that follow a heading of a page in docs, up to the next heading.
func ManualSection(t testing.TB, page, heading string) (blocks []string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(Root(), "docs", page))
	noError(t, err)
	_, section, _ := strings.Cut(string(text), "# "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n##")
	parts := strings.Split(section, "```")
	for i := 1; i < len(parts); i += 2 {
		_, block, _ := strings.Cut(parts[i], "\n") // drops the language
		blocks = append(blocks, block)
	}
	if len(blocks) == 0 {
		t.Fatalf("%s has no code block under %q", page, heading)
	}
	return blocks
}

// ProxyConfig returns the configuration under a heading of docs/deploy/proxy.md, with a line for
// each of hosts in place of the lines for the page's three brokers.
func ProxyConfig(t testing.TB, heading string, hosts ...string) string {
	t.Helper()
	var config strings.Builder
	for line := range strings.Lines(ManualSection(t, "deploy/proxy.md", heading)[0]) {
		switch {
		case strings.Contains(line, "10.0.0.1:"):
			for i, host := range hosts {
				config.WriteString(strings.NewReplacer("10.0.0.1", host, "skein-0", fmt.Sprint("skein-", i)).Replace(line))
			}
		case !strings.Contains(line, "10.0.0."):
			config.WriteString(line)
		}
	}
	return config.String()
}

// nginxFrame makes nginx one process that writes only below its prefix.
const nginxFrame = `daemon off;
master_process off;
pid nginx.pid;
events {}
http {
	access_log off;
	client_body_temp_path body;
	proxy_temp_path proxy;
	fastcgi_temp_path fastcgi;
	uwsgi_temp_path uwsgi;
	scgi_temp_path scgi;
	%s
}
`

// caddyFrame keeps Caddy from opening other ports and from requesting certificates.
const caddyFrame = `{
	admin off
	auto_https off
	default_bind %s
}
%s`

// StartReverseProxy runs one of ReverseProxies in front of a secured cluster until the test ends, and
// returns its base URL. It changes only the names, addresses and paths in the manual's configuration.
func (c *Cluster) StartReverseProxy(t testing.TB, program string) string {
	t.Helper()
	dir, host := t.TempDir(), FreeHost(t)
	addr := net.JoinHostPort(host, strconv.Itoa(AdminPort))
	pair, err := c.security.CA.Issue("proxy", time.Now().Add(24*time.Hour), host)
	noError(t, err)
	for name, content := range map[string][]byte{
		"proxy.crt": pair.Cert, "proxy.key": pair.Key, "proxy.pem": slices.Concat(pair.Cert, pair.Key), "ca.crt": c.security.CA.Cert,
	} {
		noError(t, os.WriteFile(filepath.Join(dir, name), content, 0o600))
	}
	config := strings.NewReplacer(
		"/etc/skein", dir,
		"brokers.skein.example.com", "localhost",
		"listen 443", "listen "+addr,
		"bind :443", "bind "+addr,
		"skein.example.com {", "https://"+addr+" {",
	).Replace(ProxyConfig(t, "Use "+program, c.Hosts...))

	var proxy *Process
	switch program {
	case "nginx":
		proxy = startProxy(t, fmt.Sprintf(nginxFrame, config), nil, "nginx", "-p", dir, "-e", "stderr", "-c")
	case "HAProxy":
		proxy = StartHAProxy(t, config)
	case "Caddy":
		proxy = startProxy(t, fmt.Sprintf(caddyFrame, host, config), nil, "caddy", "run", "--adapter", "caddyfile", "--config")
	}
	proxy.AwaitListener(addr)
	return "https://" + addr
}

// StartHAProxy runs HAProxy until the test ends. It inherits the sockets as fd@3 and up.
func StartHAProxy(t testing.TB, config string, sockets ...*os.File) *Process {
	t.Helper()
	return startProxy(t, "global\n\tmaxconn 2000\n"+config, sockets, "haproxy", "-db", "-f")
}

// startProxy runs a program with the path of its configuration as the last argument.
func startProxy(t testing.TB, config string, sockets []*os.File, program string, args ...string) *Process {
	t.Helper()
	binary, err := exec.LookPath(program)
	if err != nil {
		binary = filepath.Join("/usr/sbin", program) // only root has that in its PATH
		Need(t, binary)
	}
	dir := t.TempDir()
	path := filepath.Join(dir, "config")
	noError(t, os.WriteFile(path, []byte(config), 0o600))
	cmd := exec.CommandContext(t.Context(), binary, append(args, path)...)
	cmd.Env = []string{"HOME=" + dir} // Caddy keeps its state there
	cmd.ExtraFiles = sockets
	return StartProcess(t, program, time.Minute, cmd)
}

// AwaitListener waits until the process accepts connections at addr.
func (p *Process) AwaitListener(addr string) {
	p.t.Helper()
	p.Await("it listens on "+addr, func() bool {
		conn, err := net.Dial("tcp", addr)
		return err == nil && conn.Close() == nil
	})
}
