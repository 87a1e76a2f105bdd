package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
)

// librariesFile holds jobrate's report, next to the results file.
const librariesFile = "libraries.md"

// measureLibraries runs jobrate with the run's broker, unless cfg.Out has its report already.
func measureLibraries(ctx context.Context, cfg config) error {
	file := filepath.Join(cfg.Out, librariesFile)
	earlier, err := os.ReadFile(file)
	if err == nil && measuredWith(string(earlier), cfg.Versions[skeinDefault]) {
		log.Printf("keeping %s", file)
		return nil
	}

	jobrate := filepath.Join(cfg.Work, "jobrate")
	_, err = execute(ctx, "go", "build", "-o", jobrate, "./jobrate")
	if err != nil {
		return err
	}
	mode := "-require-idle"
	if cfg.Smoke {
		mode = "-smoke"
	}
	cmd := exec.CommandContext(ctx, jobrate, mode, "-skein", cfg.Skein, "-rounds", fmt.Sprint(cfg.Rounds))
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) } // so that it removes its data
	cmd.Stderr = os.Stderr
	report, err := cmd.Output()
	if err != nil {
		return fmt.Errorf("measure the libraries: %w", err)
	}
	fmt.Printf("%s\n", report)
	if cfg.Smoke { // a later run must not take it for a measurement
		return nil
	}
	return os.WriteFile(file, report, 0o644)
}

// measuredWith reports whether jobrate's report names this version of Skein.
func measuredWith(report, version string) bool {
	return strings.Contains(report, "Versions: "+version+",")
}
