//go:build !linux

package localdb

import (
	"errors"
	"math"
	"os"
	"syscall"

	"github.com/skeinmq/skein/internal/data/vfs"
)

// diskSpace is not known here: any space is assumed.
func diskSpace(string) (vfs.Space, error) { return vfs.Space{Free: math.MaxInt64}, nil }

func overwriteInPlace(string) error { return nil }

// allocate cannot take space here.
func allocate(*os.File, int64, bool) (bool, error) { return false, nil }

// isFull says whether err tells of a full disk.
func isFull(err error) bool { return errors.Is(err, syscall.ENOSPC) }
