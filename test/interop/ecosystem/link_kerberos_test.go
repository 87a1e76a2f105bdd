//go:build ecosystem

package ecosystem

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

func listens(address string) bool {
	conn, err := net.Dial("tcp", address)
	return err == nil && conn.Close() == nil
}

// startKDC runs MIT Kerberos for the realm TEST. It returns the krb5.conf, and a function that runs
// a query of kadmin.
func startKDC(t *testing.T, address string) (config string, kadmin func(query string)) {
	bin, dir := harness.Install(t, "micromamba create -q -y -p ./krb5 -c conda-forge krb5=1.22.2")+"/krb5/sbin/", t.TempDir()
	config = tempFile(t, "[libdefaults]", "default_realm = TEST", "dns_lookup_kdc = false", "dns_lookup_realm = false", "udp_preference_limit = 1",
		"[realms]", "TEST = {", "kdc = "+address, "}", "")
	profile := tempFile(t, "[kdcdefaults]", "kdc_listen = "+address, "kdc_tcp_listen = "+address,
		"[dbmodules]", "db_module_dir = "+bin+"../lib/krb5/plugins/kdb",
		"[realms]", "TEST = {", "database_name = "+dir+"/db", "key_stash_file = "+dir+"/stash", "}", "[logging]", "kdc = STDERR", "")
	command := func(name string, args ...string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), bin+name, args...)
		cmd.Env = append(os.Environ(), "KRB5_CONFIG="+config, "KRB5_KDC_PROFILE="+profile)
		return cmd
	}
	run := func(name string, args ...string) {
		if out, err := command(name, args...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", name, err, out)
		}
	}
	run("kdb5_util", "create", "-s", "-P", "master")
	harness.StartProcess(t, "the KDC", timeout, command("krb5kdc", "-n")).Await("it listens", func() bool { return listens(address) })
	return config, func(query string) { run("kadmin.local", strings.Fields(query)...) }
}

// TestLinkKerberos mirrors from Apache Kafka with the keytab of a client.properties file.
func TestLinkKerberos(t *testing.T) {
	host, dir := harness.FreeHost(t), t.TempDir()
	plain, controller, secured := host+":19092", host+":19093", host+":19094"
	config, kadmin := startKDC(t, host+":19088")
	for principal, keytab := range map[string]string{"kafka/" + host: "kafka.keytab", "link": "link.keytab"} {
		kadmin("addprinc -randkey +requires_preauth " + principal)
		kadmin("ktadd -k " + filepath.Join(dir, keytab) + " " + principal)
	}
	jaas := func(principal, keytab string) string {
		return fmt.Sprintf(`sasl.jaas.config=com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true keyTab=%q principal="%s@TEST";`, filepath.Join(dir, keytab), principal)
	}
	server := tempFile(t, "process.roles=broker,controller", "node.id=1", "controller.quorum.voters=1@"+controller, "controller.listener.names=CONTROLLER",
		"listeners=PLAINTEXT://"+plain+",CONTROLLER://"+controller+",SASL_PLAINTEXT://"+secured, "log.dirs="+dir+"/data",
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT",
		"sasl.kerberos.service.name=kafka", "listener.name.sasl_plaintext.gssapi."+jaas("kafka/"+host, "kafka.keytab"))
	classPath := maven(t, "../lagmonitor/pom.xml", "dependency:copy-dependencies -DoutputDirectory=.") + "/*"
	<-java(t, "format", classPath, "kafka.tools.StorageTool", "format", "--cluster-id", "linkKerberosTestAAAAAA", "--config", server).Done()
	java(t, "Kafka", classPath, "-Djava.security.krb5.conf="+config, "kafka.Kafka", server).Await("it listens", func() bool { return listens(plain) && listens(secured) })
	source := client(t, plain)
	_, err := kadm.NewClient(source).CreateTopic(t.Context(), 1, 1, nil, "t")
	must(t, err)
	must(t, source.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr())

	linksFile := func(credentials ...string) string {
		properties := tempFile(t, append(credentials, "bootstrap.servers="+secured, "security.protocol=SASL_PLAINTEXT")...)
		return tempFile(t, fmt.Sprintf("links: [{name: old, topics: t, properties-file: %q}]", properties))
	}
	file := linksFile("sasl.mechanism=GSSAPI", "sasl.kerberos.service.name=kafka", jaas("link", "link.keytab"))
	b := harness.Start(t, harness.Options{Env: map[string]string{"SKEIN_LINKS_FILE": file, "KRB5_CONFIG": config}})
	harness.Eventually(t, timeout, "the record is mirrored", func() bool {
		return strings.Contains(string(b.Must(t, 200, "GET", harness.AdminPort, "/v1/links", "").Body), `"end":1`)
	})

	check := func(file, want string) {
		t.Helper()
		binary, _ := harness.Binary() // the broker runs it
		cmd := exec.CommandContext(t.Context(), binary, "link", "check", "--file", file)
		cmd.Env = append(os.Environ(), "KRB5_CONFIG="+config)
		if out, _ := cmd.CombinedOutput(); !strings.Contains(string(out), want) {
			t.Errorf("want %q, got %s", want, out)
		}
	}
	check(linksFile("sasl.kerberos.principal=link", "sasl.kerberos.keytab="+filepath.Join(dir, "link.keytab")), "would copy 1 topic,")
	kadmin("cpw -randkey link")
	check(file, "cannot log in at "+secured+": no credentials from Kerberos")
}
