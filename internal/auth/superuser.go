package auth

import (
	"context"
	"crypto"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/base/wait"
)

const superuserName = "admin"

// superuser is the bootstrap user. It is never replicated, so it works without a quorum.
type superuser struct {
	path    string
	content digest // of the file when it was last loaded
	login   atomic.Pointer[superuserLogin]
}

type superuserLogin struct {
	user
	sessionKey digest
}

// passwordMAC binds a session's secret to a password. Neither the stored MAC nor the secret alone
// allows offline guessing.
func passwordMAC(key digest, secret string) []byte {
	return sign(crypto.SHA256, key[:], []byte(secret))
}

func sessionKeyOf(password string) digest { return sha256.Sum256([]byte(password)) }

func (s *superuser) load() error {
	content, err := os.ReadFile(s.path)
	if err != nil {
		// Omit the path, in case the password itself was given instead.
		return fmt.Errorf("read admin-password-file: %w", errors.Unwrap(err))
	}
	sum := sha256.Sum256(content)
	if sum == s.content {
		return nil
	}
	if content, err = units.DecodeText(content); err != nil {
		return fmt.Errorf("read admin-password-file: %w", err)
	}
	password := strings.TrimRight(string(content), "\r\n")
	u, err := newUser(password)
	if err != nil {
		return fmt.Errorf("read admin-password-file: %w", err)
	}
	s.content = sum
	s.login.Store(&superuserLogin{u, sessionKeyOf(password)})
	return nil
}

// watch reloads the file until ctx ends.
func (s *superuser) watch(ctx context.Context, log zerolog.Logger) {
	for failing := false; wait.Sleep(ctx, refreshInterval); {
		err := s.load()
		if err != nil && !failing {
			log.Warn().Err(err).Msg("keeping the previous admin password")
		}
		failing = err != nil
	}
}
