//go:build !linux

package data

import "errors"

const canSendFile = false

func (o *osFile) sendFile(uintptr, int64, int) (int, error) { return 0, errors.ErrUnsupported }
