package vfs

import "github.com/skeinmq/skein/internal/base/stopwatch"

// TimeReads returns a file system whose running opens and reads appear in reads.
func TimeReads(fsys FS, reads *stopwatch.Set) FS { return timedFS{fsys, reads} }

type timedFS struct {
	FS
	reads *stopwatch.Set
}

func (t timedFS) Open(name string, flag int) (File, error) {
	began := t.reads.Start()
	defer t.reads.Stop(began)
	f, err := t.FS.Open(name, flag)
	if err != nil {
		return nil, err
	}
	return timedFile{f, t.reads}, nil
}

type timedFile struct {
	File
	reads *stopwatch.Set
}

func (t timedFile) ReadAt(b []byte, off int64) (int, error) {
	began := t.reads.Start()
	defer t.reads.Stop(began)
	return t.File.ReadAt(b, off)
}

// AsOSFile returns the file of the operating system behind f, or nil if there is none.
func AsOSFile(f File) *OSFile {
	if timed, ok := f.(timedFile); ok {
		f = timed.File
	}
	file, _ := f.(*OSFile)
	return file
}
