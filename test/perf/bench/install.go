package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const (
	natsVersion = "v2.15.3"
	minFreeGiB  = 15
)

// install builds or fetches the brokers that the run needs, and records them in cfg.
func install(ctx context.Context, cfg *config, cache string) error {
	cfg.Java = "java"
	if home := os.Getenv("JAVA_HOME"); home != "" {
		cfg.Java = filepath.Join(home, "bin", "java")
	}
	if err := checkPrerequisites(ctx, *cfg); err != nil {
		return err
	}
	cfg.Versions = map[string]string{}
	for _, name := range cfg.clusterNames() {
		if version, installed := cfg.Versions[plainName(name)]; installed {
			cfg.Versions[name] = version
			continue
		}
		log.Printf("installing %s", name)
		var err error
		switch plainName(name) {
		case apacheKafka:
			cfg.Versions[name], err = installKafka(ctx, cfg)
		case jetStream:
			cfg.Versions[name], err = installNATS(ctx, cfg, cache)
		case floor:
			cfg.Versions[name] = "the floor of test/perf/bench"
		case baseline:
			cfg.Versions[name] = "baseline " + filepath.Base(cfg.Baseline)
		default:
			cfg.Versions[name], err = installSkein(ctx, cfg)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func checkPrerequisites(ctx context.Context, cfg config) (problems error) {
	tools := map[string]string{
		"ip": "iproute2", "nft": "nftables", "unshare": "util-linux", "nsenter": "util-linux",
		cfg.Skein:    "a -skein path that is absolute or relative to test/perf/bench",
		cfg.Baseline: "a -baseline path that is absolute or relative to test/perf/bench",
	}
	if slices.ContainsFunc(cfg.clusterNames(), isKafkaCluster) {
		tools[cfg.Java], tools["mvn"] = "Java 25 or later", "Maven 3.10 or later"
	}
	if cfg.Cloud {
		tools["python3"] = "Python 3.15 or later"
	}
	for tool, source := range tools {
		if _, err := exec.LookPath(tool); tool != "" && err != nil {
			problems = errors.Join(problems, fmt.Errorf("%s is required: %w", source, err))
		}
	}
	if problems != nil {
		return problems
	}
	if _, err := execute(ctx, "unshare", "--map-root-user", "--net", "--pid", "--fork", "--mount-proc", "true"); err != nil {
		return fmt.Errorf("permission to create user namespaces is required: %w", err)
	}
	var disk unix.Statfs_t
	if err := unix.Statfs(cfg.Work, &disk); err != nil {
		return err
	}
	if !cfg.Smoke && disk.Bavail*uint64(disk.Bsize) < minFreeGiB<<30 {
		return fmt.Errorf("%s has less than %d GiB free; set XDG_CACHE_HOME to use another disk", cfg.Work, minFreeGiB)
	}
	return nil
}

func installSkein(ctx context.Context, cfg *config) (version string, err error) {
	if cfg.Skein == "" {
		cfg.Skein = filepath.Join(cfg.Work, "broker")
		commit := describeCheckout(ctx)
		if _, err := execute(ctx, "env", "CGO_ENABLED=0", "go", "-C", repository, "build",
			"-ldflags=-w -X main.release="+commit, "-o", cfg.Skein, "./cmd/broker"); err != nil {
			return "", err
		}
	}
	out, err := execute(ctx, cfg.Skein, "version")
	return "Skein " + submatch(`^\S+ (\S+)`, out), err
}

// describeCheckout names the commit. Changed Markdown does not make it dirty, so that a run can be
// resumed after -update.
func describeCheckout(ctx context.Context) string {
	commit, err := execute(ctx, "git", "describe", "--always")
	if err != nil {
		return "dev" // not a Git checkout
	}
	_, err = execute(ctx, "git", "-C", repository, "diff", "--quiet", "HEAD", "--", ":!*.md")
	if err != nil {
		return commit + "-dirty"
	}
	return commit
}

func installNATS(ctx context.Context, cfg *config, cache string) (version string, err error) {
	dir := filepath.Join(cache, "nats-"+natsVersion)
	cfg.NATS = filepath.Join(dir, "nats-server")
	if _, err = os.Stat(cfg.NATS); err != nil {
		_, err = execute(ctx, "env", "CGO_ENABLED=0", "GOBIN="+dir, "go", "install", "github.com/nats-io/nats-server/v2@"+natsVersion)
	}
	return "NATS JetStream " + natsVersion[1:], err
}

// installKafka fetches the Kafka version of test/interop/lagmonitor into Maven's local repository.
func installKafka(ctx context.Context, cfg *config) (version string, err error) {
	file := filepath.Join(cfg.Work, "classpath")
	if _, err := execute(ctx, "mvn", "-q", "-B", "-f", repository+"/test/interop/lagmonitor/pom.xml",
		"dependency:build-classpath", "-Dmdep.outputFile="+file); err != nil {
		return "", err
	}
	classpath, err := os.ReadFile(file)
	if err != nil {
		return "", err
	}
	cfg.KafkaClasspath = string(classpath)
	java, err := execute(ctx, cfg.Java, "-version")
	return fmt.Sprintf("Apache Kafka %s on Java %s",
		submatch(`kafka-server-([\d.]+)\.jar`, cfg.KafkaClasspath), submatch(`version "(.*?)"`, java)), err
}

// execute runs a command and returns its output.
func execute(ctx context.Context, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.WaitDelay = time.Second
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%.200s: %w: %s", cmd, err, out)
	}
	return strings.TrimSpace(string(out)), nil
}

// submatch returns the text of the pattern's first group, or "unknown".
func submatch(pattern, text string) string {
	if m := regexp.MustCompile(pattern).FindStringSubmatch(text); m != nil {
		return m[1]
	}
	return "unknown"
}
