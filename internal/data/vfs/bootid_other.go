//go:build !linux && !darwin

package vfs

import "github.com/google/uuid"

// BootID implements FS. These platforms have no boot ID, so every unclean stop must be treated as a
// possible power loss.
func (OS) BootID() (string, error) { return uuid.NewString(), nil }
