package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"syscall"
)

const sandboxEnv = "BENCH_SANDBOX"

// enterSandbox runs this program again in new user, network, mount and PID namespaces. There it can
// configure networks without root, and cannot reach or change the host's. When it ends for any
// reason, the kernel kills the brokers and removes their networks.
func enterSandbox(ctx context.Context, cfg config) error {
	encoded, err := json.Marshal(cfg)
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, "/proc/self/exe")
	// Other variables, such as GOGC or SKEIN_FLUSH, would change the results.
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), sandboxEnv + "=" + string(encoded)}
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS | syscall.CLONE_NEWPID,
		Setsid:     true, // Ctrl-C must not reach the brokers first and be recorded as their failure
		Pdeathsig:  syscall.SIGKILL,
	}
	if !cfg.Counts { // the root of a user namespace may not open tracepoints
		cmd.SysProcAttr.Cloneflags |= syscall.CLONE_NEWUSER
		cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}
		cmd.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}}
	}
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("the run is incomplete: %w", err)
	}
	return nil
}

func inSandbox() bool { return os.Getpid() == 1 && os.Getenv(sandboxEnv) != "" }

func runSandbox() error {
	var cfg config
	if err := json.Unmarshal([]byte(os.Getenv(sandboxEnv)), &cfg); err != nil {
		return err
	}
	// Without a user namespace, new mounts could propagate to the host.
	if err := syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("make the sandbox's mounts private: %w", err)
	}
	if err := syscall.Mount("proc", "/proc", "proc", syscall.MS_NOSUID|syscall.MS_NODEV|syscall.MS_NOEXEC, ""); err != nil {
		return fmt.Errorf("mount /proc in the sandbox: %w", err)
	}
	if cfg.SQS {
		return compareOnLoopback(context.Background(), cfg, compareSQS)
	}
	if cfg.Feeds {
		return compareOnLoopback(context.Background(), cfg, compareFeeds)
	}
	if cfg.Push {
		return compareOnLoopback(context.Background(), cfg, comparePushes)
	}
	return compare(context.Background(), cfg)
}
