package discovery

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// kept is the file that remembers the last list: JSON. With it a broker starts although its source is away, and finds those that
// are leaving.
type kept struct {
	Epoch int64    `json:"epoch"`
	Hosts []string `json:"hosts"`          // by ordinal
	Left  []string `json:"left,omitempty"` // of the ordinals after those
	Gone  bool     `json:"gone,omitempty"` // this broker has left

	Declared int64 `json:"declared,omitempty"` // see Cluster.declared
}

// recall reads what was kept.
func (m *Members) recall() error {
	if m.cfg.Path == "" {
		return nil
	}
	b, err := os.ReadFile(m.cfg.Path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read the saved broker list: %w", err)
	}
	var k kept
	if err := json.Unmarshal(b, &k); err != nil {
		return fmt.Errorf("read the saved broker list from %s: %w", m.cfg.Path, err)
	}
	if err := checkHosts(k.Hosts); err != nil {
		return fmt.Errorf("read the saved broker list from %s: %w", m.cfg.Path, err)
	}
	m.cluster, m.gone = Cluster{Epoch: k.Epoch, Hosts: k.Hosts, left: k.Left, declared: k.Declared}, k.Gone
	return nil
}

// keep replaces what was kept. m.changing is held.
func (m *Members) keep(c Cluster, gone bool) error {
	if m.cfg.Path == "" {
		return nil
	}
	b, _ := json.Marshal(kept{c.Epoch, c.Hosts, c.left, gone, c.declared}) // strings and numbers always encode
	if err := replaceFile(m.cfg.Path, append(b, '\n')); err != nil {
		return fmt.Errorf("save the broker list: %w", err)
	}
	return nil
}

// replaceFile writes path atomically, and creates its directory if necessary.
func replaceFile(path string, b []byte) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	f, err := os.Create(path + ".next")
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), path)
}
