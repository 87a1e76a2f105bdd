package objectstore

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// incompleteDir holds files until they are complete and renamed to their keys.
	incompleteDir = ".incomplete"
	// maxFileRequests bounds the threads that a hung network file system can block.
	maxFileRequests = 64
	// abandonAfter is how long a canceled request may take to end. On a healthy disk, nothing is
	// written after the request has returned.
	abandonAfter = 2 * time.Second
)

// directory stores each object as a file. It never creates its root, so that a volume that is not
// mounted is an error instead of an empty store.
type directory struct {
	root     string
	requests chan struct{} // semaphore
	sweep    sync.Once
}

func openDirectory(u *url.URL) (Store, error) {
	if u.Host != "" || !strings.HasPrefix(u.Path, "/") {
		return nil, errors.New("invalid archive URL: a directory needs an absolute path, as in file:///var/backups/skein")
	}
	root := u.Path
	if filepath.VolumeName(root[1:]) != "" { // file:///C:/backups
		root = root[1:]
	}
	return &directory{root: filepath.Clean(root), requests: make(chan struct{}, maxFileRequests)}, nil
}

// request runs fn in its own goroutine, and abandons it soon after ctx ends: system calls on a
// network file system cannot be interrupted.
func request[T any](ctx context.Context, d *directory, op, key string, fn func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	type result struct {
		value T
		err   error
	}
	var r result
	select {
	case d.requests <- struct{}{}:
		done := make(chan result, 1)
		go func() {
			defer func() { <-d.requests }()
			value, err := fn(ctx)
			done <- result{value, err}
		}()
		select {
		case r = <-done:
		case <-ctx.Done():
			select {
			case <-done:
			case <-time.After(abandonAfter):
			}
			r.err = ctx.Err()
		}
	case <-ctx.Done():
		r.err = ctx.Err()
	}
	if r.err != nil {
		r.err = fmt.Errorf("%s %s: %w", op, key, r.err)
	}
	return r.value, r.err
}

func (d *directory) path(key string) string { return filepath.Join(d.root, filepath.FromSlash(key)) }

// checkRoot returns an error if the root is missing, so that the absence of a file proves nothing.
func (d *directory) checkRoot() error {
	info, err := os.Stat(d.root)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("directory %s does not exist; create it, or mount its volume", d.root)
	case err == nil && !info.IsDir():
		return fmt.Errorf("%s is not a directory", d.root)
	}
	return err
}

func (d *directory) Put(ctx context.Context, key string, data []byte) error {
	_, err := request(ctx, d, "put", key, func(ctx context.Context) (any, error) {
		if err := errors.Join(CheckKey(key), d.checkRoot()); err != nil {
			return nil, err
		}
		temp, err := d.writeIncomplete(data)
		if err == nil {
			// The caller of an abandoned request may have reused data while it was written.
			err = ctx.Err()
		}
		if err == nil {
			err = d.publish(temp, key)
		}
		if err != nil {
			_ = os.Remove(temp) // or else by removeAbandoned
		}
		return nil, err
	})
	return err
}

// writeIncomplete writes and syncs a new file. It returns the file's path even after an error.
func (d *directory) writeIncomplete(data []byte) (string, error) {
	name := d.path(path.Join(incompleteDir, rand.Text()))
	if err := os.Mkdir(filepath.Dir(name), 0o770); err != nil && !errors.Is(err, fs.ErrExist) {
		return name, err
	}
	d.sweep.Do(d.removeAbandoned)
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o640)
	if err != nil {
		return name, err
	}
	if _, err := f.Write(data); err != nil {
		return name, errors.Join(err, f.Close())
	}
	return name, errors.Join(f.Sync(), f.Close())
}

// removeAbandoned removes the incomplete files of crashed brokers. The next start retries failures.
func (d *directory) removeAbandoned() {
	entries, _ := os.ReadDir(d.path(incompleteDir))
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil && time.Since(info.ModTime()) > 2*requestTimeout {
			_ = os.Remove(d.path(path.Join(incompleteDir, entry.Name())))
		}
	}
}

// publish renames temp to key, and syncs every directory up to the root: another broker may have
// created one of them and crashed before syncing it.
func (d *directory) publish(temp, key string) (err error) {
	for range 16 { // a concurrent Delete removes empty directories
		if err = os.MkdirAll(d.path(path.Dir(key)), 0o770); err == nil {
			err = os.Rename(temp, d.path(key))
		}
		if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrExist) {
			break
		}
	}
	for dir := key; err == nil && dir != "."; {
		dir = path.Dir(dir)
		err = syncDir(d.path(dir))
	}
	return err
}

// syncDir ignores a missing directory, whose objects were all deleted.
func syncDir(name string) error {
	if runtime.GOOS == "windows" {
		return nil // directories cannot be synced
	}
	f, err := os.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

func (d *directory) Get(ctx context.Context, key string, offset, length int64) ([]byte, error) {
	return request(ctx, d, "get", key, func(context.Context) ([]byte, error) {
		if err := CheckKey(key); err != nil {
			return nil, err
		}
		f, err := os.Open(d.path(key))
		if errors.Is(err, fs.ErrNotExist) {
			if err = d.checkRoot(); err == nil {
				err = ErrNotFound
			}
		}
		if err != nil {
			return nil, err
		}
		defer f.Close()
		info, err := f.Stat()
		if err != nil {
			return nil, err
		}
		n, err := CheckRange(offset, length, info.Size())
		if err != nil {
			return nil, err
		}
		data := make([]byte, n)
		if _, err := f.ReadAt(data, offset); err != nil {
			return nil, err
		}
		return data, nil
	})
}

func (d *directory) List(ctx context.Context, prefix string) ([]Object, error) {
	return request(ctx, d, "list", prefix, func(ctx context.Context) ([]Object, error) {
		var objects []Object
		start := path.Dir(prefix + "x")
		err := fs.WalkDir(os.DirFS(d.root), start, func(key string, entry fs.DirEntry, err error) error {
			switch {
			case err != nil:
			case entry.IsDir():
				if key == incompleteDir || key == "lost+found" || key != start && !strings.HasPrefix(key, prefix) {
					return fs.SkipDir
				}
			case strings.HasPrefix(key, prefix) && CheckKey(key) == nil:
				var info fs.FileInfo
				if info, err = entry.Info(); err == nil {
					objects = append(objects, Object{Key: key, Size: info.Size(), Modified: info.ModTime()})
				}
			}
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
			return ctx.Err()
		})
		if err := errors.Join(d.checkRoot(), err); err != nil {
			return nil, err
		}
		sortByKey(objects)
		return objects, nil
	})
}

// ListPage returns one page of any size, because a directory cannot be read from a given name on.
func (d *directory) ListPage(ctx context.Context, prefix, after string) ([]Object, bool, error) {
	objects, err := d.List(ctx, prefix)
	return slices.DeleteFunc(objects, func(o Object) bool { return o.Key <= after }), false, err
}

func (d *directory) Delete(ctx context.Context, key string) error {
	_, err := request(ctx, d, "delete", key, func(context.Context) (any, error) {
		if err := CheckKey(key); err != nil {
			return nil, err
		}
		if err := os.Remove(d.path(key)); errors.Is(err, fs.ErrNotExist) {
			return nil, d.checkRoot()
		} else if err != nil {
			return nil, err
		}
		dir := path.Dir(key)
		for dir != "." && os.Remove(d.path(dir)) == nil { // fails unless the directory is empty
			dir = path.Dir(dir)
		}
		return nil, syncDir(d.path(dir))
	})
	return err
}
