package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// The sqs command compares the broker CPU time of a job over the SQS protocol with that over the native
// routes, and with ElasticMQ's. Its sandbox has only loopback. It has its own report, because its
// servers are not the three-broker clusters of the other workloads.
const sqsCommand = "sqs"

var sqsJobSizes = []int{100, 1024}

// An sqsTarget is a running server, and the protocols that take turns on it.
type sqsTarget struct {
	title     string
	cluster   *cluster // its addrs have ports
	protocols []jobProtocol
	warmup    time.Duration // for each job size and protocol
}

func runSQSCommand() error {
	cfg := config{SQS: true}
	flags := flag.NewFlagSet(sqsCommand, flag.ExitOnError)
	flags.StringVar(&cfg.Skein, "skein", "", "Skein `binary` to measure (default: build this checkout)")
	flags.IntVar(&cfg.Rounds, "rounds", 9, "rounds per server, job size and protocol")
	flags.DurationVar(&cfg.Window, "window", 400*time.Millisecond, "measured time of a round")
	flags.DurationVar(&cfg.Warmup, "warmup", 24*time.Second, "time to warm up ElasticMQ")
	withElasticMQ := flags.Bool("elasticmq", true, "also measure ElasticMQ, which needs Java and Maven")
	flags.Parse(os.Args[2:]) // it exits on an error
	switch {
	case flags.NArg() > 0:
		return fmt.Errorf("unexpected argument %q", flags.Arg(0))
	case cfg.Rounds < 1 || cfg.Window <= 0 || cfg.Warmup <= 0:
		return errors.New("-rounds, -window and -warmup must be greater than 0")
	}

	return runOnLoopback(cfg, func(ctx context.Context, cfg *config) error {
		if !*withElasticMQ {
			return nil
		}
		if err := installElasticMQ(ctx, cfg); err != nil {
			return fmt.Errorf("install ElasticMQ, which -elasticmq=false omits: %w", err)
		}
		return nil
	})
}

func installElasticMQ(ctx context.Context, cfg *config) error {
	file := filepath.Join(cfg.Work, "classpath")
	if _, err := execute(ctx, "mvn", "-q", "-B", "-f", "elasticmq/pom.xml", "dependency:build-classpath", "-Dmdep.outputFile="+file); err != nil {
		return err
	}
	classpath, err := os.ReadFile(file)
	cfg.ElasticMQClasspath = string(classpath)
	return err
}

// compareSQS runs in the sandbox. It measures one server at a time, and leaves the report in cfg.Work.
func compareSQS(ctx context.Context, cfg config) error {
	targets := []sqsTarget{
		skeinTarget(cfg, "Skein, 1 broker", "127.0.1.1"),
		skeinTarget(cfg, "Skein, 3 brokers", "127.0.3.1", "127.0.3.2", "127.0.3.3"),
	}
	if cfg.ElasticMQClasspath != "" {
		targets = append(targets, elasticMQTarget(cfg))
	}
	var pools []*pool
	for _, size := range sqsJobSizes {
		pools = append(pools, newPool(size))
	}

	var rows []sqsRow
	for _, target := range targets {
		log.Printf("measuring %s", target.title)
		measured, err := target.measure(ctx, cfg, pools)
		if err != nil {
			return fmt.Errorf("%s: %w", target.title, err)
		}
		rows = append(rows, measured...)
	}
	return saveReport(cfg, sqsTable(rows))
}

func skeinTarget(cfg config, title string, hosts ...string) sqsTarget {
	c := &cluster{}
	for i, host := range hosts {
		dir := filepath.Join(cfg.Work, host)
		args := []string{cfg.Skein, "serve", "--auth=off", fmt.Sprint("--ordinal=", i), "--brokers=" + strings.Join(hosts, ","), "--bind=" + host, "--data-dir=" + dir}
		c.addrs = append(c.addrs, host+":9250")
		c.brokers = append(c.brokers, &broker{args: args, logFile: dir + ".log"})
	}
	return sqsTarget{title, c, []jobProtocol{sqsProtocol{}, nativeProtocol{}}, cfg.Window}
}

func elasticMQTarget(cfg config) sqsTarget {
	args := []string{
		"env", "AWS_EC2_METADATA_DISABLED=true", "AWS_ACCESS_KEY_ID=bench", "AWS_SECRET_ACCESS_KEY=bench",
		"java", "-Xms1g", "-Xmx1g", "-XX:-UseDynamicNumberOfCompilerThreads", // the meter follows those threads
		"-Drest-sqs.bind-hostname=127.0.0.1", "-Dnode-address.host=127.0.0.1", "-Drest-stats.enabled=false",
		"-cp", cfg.ElasticMQClasspath, "org.elasticmq.server.Main",
	}
	server := &broker{args: args, logFile: filepath.Join(cfg.Work, "elasticmq.log")}
	return sqsTarget{
		title:     "ElasticMQ " + submatch(`elasticmq-server_[\d.]+-([\d.]+)\.jar`, cfg.ElasticMQClasspath) + ", in memory",
		cluster:   &cluster{access: access{addrs: []string{"127.0.0.1:9324"}}, brokers: []*broker{server}},
		protocols: []jobProtocol{sqsProtocol{}},
		warmup:    cfg.Warmup / time.Duration(len(sqsJobSizes)),
	}
}

// measure returns a row for each pool. The rows and protocols take turns, because the machine's speed
// may drift. Each has its own queue.
func (t sqsTarget) measure(ctx context.Context, cfg config, pools []*pool) ([]sqsRow, error) {
	for i, b := range t.cluster.brokers {
		if err := b.start(); err != nil {
			return nil, err
		}
		defer t.cluster.kill(ctx, i)
	}
	type turn struct {
		load   jobLoad
		rounds *[]figures
	}
	var turns []turn
	rows := make([]sqsRow, len(pools))
	for i, pool := range pools {
		rows[i] = sqsRow{server: t.title, size: len(pool.values[0])}
		for j, protocol := range t.protocols {
			load := jobLoad{t.cluster, protocol, fmt.Sprintf("jobs-%d-%d", i, j), pool}
			if err := load.createQueue(ctx); err != nil {
				return nil, err
			}
			if _, err := load.run(ctx, t.warmup); err != nil {
				return nil, err
			}
			rounds := &rows[i].sqs
			if protocol == (nativeProtocol{}) {
				rounds = &rows[i].native
			}
			turns = append(turns, turn{load, rounds})
		}
	}
	for range cfg.Rounds {
		for _, turn := range turns {
			f, err := turn.load.run(ctx, cfg.Window)
			if err != nil {
				return nil, err
			}
			*turn.rounds = append(*turn.rounds, f)
		}
		slices.Reverse(turns)
	}
	return rows, nil
}
