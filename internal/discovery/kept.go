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
	b, err := json.Marshal(kept{c.Epoch, c.Hosts, c.left, gone, c.declared})
	if err != nil {
		panic("discovery: strings and numbers do not marshal: " + err.Error())
	}
	if err := os.MkdirAll(filepath.Dir(m.cfg.Path), 0o755); err != nil {
		return fmt.Errorf("save the broker list: %w", err)
	}
	next := m.cfg.Path + ".next"
	if err = writeSynced(next, append(b, '\n')); err == nil {
		err = os.Rename(next, m.cfg.Path)
	}
	if err != nil {
		return fmt.Errorf("save the broker list: %w", err)
	}
	return nil
}

func writeSynced(path string, b []byte) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	return errors.Join(err, f.Sync(), f.Close())
}
