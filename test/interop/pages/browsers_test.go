//go:build cluster

package pages

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// browsers return the command that opens a URL with a new profile in dir. The browser accepts the
// test's certificates, lets a page open tabs, and stays on loopback.
var browsers = map[string]func(t *testing.T, dir, caFile, url string) []string{
	"Chromium": chromiumCommand,
	"Firefox":  firefoxCommand,
}

func chromiumCommand(t *testing.T, dir, _, url string) []string {
	harness.Need(t, "chromium")
	command := []string{
		"chromium", "--headless", "--user-data-dir=" + dir, "--disable-gpu", "--disable-quic", "--no-first-run",
		"--disable-background-networking", "--disable-component-update", "--disable-sync", "--no-proxy-server",
		"--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.*", "--ignore-certificate-errors", "--disable-popup-blocking",
		// A busy machine would starve the tabs in the background.
		"--disable-renderer-backgrounding", "--disable-backgrounding-occluded-windows", "--disable-background-timer-throttling",
		"--enable-logging=stderr",   // with the pages' console
		"--remote-debugging-port=0", // keeps it running after the page has loaded
	}
	if os.Geteuid() == 0 {
		command = append(command, "--no-sandbox")
	}
	return append(command, url)
}

const firefoxPreferences = `
user_pref("network.trr.mode", 5);
user_pref("network.proxy.type", 1);
user_pref("network.proxy.http", "127.0.0.1");
user_pref("network.proxy.http_port", %[1]d);
user_pref("network.proxy.ssl", "127.0.0.1");
user_pref("network.proxy.ssl_port", %[1]d);
user_pref("network.proxy.failover_direct", false);
user_pref("network.proxy.allow_bypass", false);
user_pref("browser.aboutwelcome.enabled", false);
user_pref("browser.preonboarding.enabled", false);
user_pref("termsofuse.bypassNotification", true);
user_pref("dom.ipc.processPriorityManager.enabled", false);
user_pref("network.captive-portal-service.enabled", false);
user_pref("network.connectivity-service.enabled", false);
user_pref("app.normandy.enabled", false);
user_pref("browser.safebrowsing.malware.enabled", false);
user_pref("browser.safebrowsing.phishing.enabled", false);
user_pref("datareporting.policy.dataSubmissionEnabled", false);
user_pref("dom.push.connection.enabled", false);
user_pref("extensions.update.enabled", false);
user_pref("dom.disable_open_during_load", false);
user_pref("devtools.console.stdout.content", true);
user_pref("dom.popup_maximum", 1000);
`

func firefoxCommand(t *testing.T, dir, caFile, url string) []string {
	harness.Need(t, "firefox-esr", "certutil")
	proxy := httptest.NewServer(http.NotFoundHandler()) // gets every request that is not for loopback
	t.Cleanup(proxy.Close)
	writeFile(t, filepath.Join(dir, "user.js"), fmt.Sprintf(firefoxPreferences, proxy.Listener.Addr().(*net.TCPAddr).Port))
	run(t, dir, "certutil", "-N", "-d", "sql:.", "--empty-password")
	run(t, dir, "certutil", "-A", "-d", "sql:.", "-n", "test", "-t", "C,,", "-i", caFile)
	return []string{"firefox-esr", "--headless", "--no-remote", "--profile", dir, url}
}

// startBrowser opens url, and returns a function that closes the browser.
func startBrowser(t *testing.T, name, caFile, url string) (stop func()) {
	dir := t.TempDir()
	args := browsers[name](t, dir, caFile, url)
	ctx, cancel := context.WithCancel(t.Context())
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Env = append(cmd.Environ(), "HOME="+dir, "TMPDIR="+dir)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) } // with its children
	harness.StartProcess(t, name, timeout, cmd)
	return cancel
}
