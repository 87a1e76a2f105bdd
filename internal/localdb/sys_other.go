//go:build !unix

package localdb

import (
	"errors"
	"os"
)

// Only the client commands run on these platforms. Without a lock, no database can be opened.

const syncWrites = os.O_SYNC

func tryLock(*os.File) error { return errors.ErrUnsupported }

func duplicate(*os.File) (fd int, err error) { return 0, errors.ErrUnsupported }
