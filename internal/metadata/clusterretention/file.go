package clusterretention

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// The values have a file of their own, so that they outlast a rebuild of the local database.
type file struct {
	stored
	Since uint64 `json:"since"` // Config.Since when it was written
}

// load returns the zero value if the file does not exist.
func load(path string) (file, error) {
	var s file
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &s)
	}
	if err != nil {
		return s, fmt.Errorf("read the retention in effect from %s: %w; set this broker's retention settings explicitly, and delete the file", path, err)
	}
	return s, nil
}

// save replaces the file atomically and durably.
func save(path string, s file) error {
	text, err := json.Marshal(s)
	if err != nil {
		return err
	}
	next, err := os.Create(path + ".next")
	if err != nil {
		return err
	}
	_, err = next.Write(text)
	if err := errors.Join(err, next.Sync(), next.Close()); err != nil {
		return err
	}
	if err := os.Rename(next.Name(), path); err != nil {
		return err
	}
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
