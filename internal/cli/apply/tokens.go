package apply

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/auth"
	"github.com/skeinmq/skein/internal/cli/accounts"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/cli/yamlfile"
	"github.com/skeinmq/skein/internal/core"
)

// token is an API token or SQS key. Its name is its ID, which is a part of its secret.
type token struct {
	entry
	core.TokenImport
}

func (cfg *config) parseToken(m *yamlfile.Mapping) {
	t := core.TokenImport{User: m.Required("user"), Description: m.Text("description")}
	m.Required("expires")
	t.Expires = yamlfile.Parsed(m, "expires", accounts.ParseExpiry)
	if cfg.inChartValues && !m.Contains("secretFile") {
		m.Get("sqs")
		secret := m.Required("secret")
		cfg.warn(fmt.Sprintf("%s: the token is in the Secret %q, so it is neither compared nor set", m.At, secret))
		return
	}
	var err error
	t.TokenSecret, err = accounts.ReadTokenSecret(requiredPath(m, "secretFile"))
	if err != nil {
		m.Check("secretFile", err)
		return
	}
	id, _ := auth.CheckTokenSecret(t.TokenSecret) // it was read, and so is valid
	cfg.tokens = append(cfg.tokens, token{cfg.define(m, kindToken, id), t})
}

func (p *planner) planToken(ctx context.Context, t token) error {
	if p.leavesOut("User:" + t.User) {
		return nil
	}
	i := slices.IndexFunc(p.accounts.tokens, func(other core.TokenInfo) bool { return other.ID == t.Name })
	exists := i >= 0
	if !t.Expires.After(time.Now()) {
		return p.planExpiredToken(t, exists)
	}
	if _, err := auth.CheckTokenImport(core.Caller{Principal: p.accounts.caller}, t.TokenImport); err != nil {
		return err
	}
	if err := p.requireUser("User:" + t.User); err != nil {
		return err
	}

	c := creation(t.object)
	if exists {
		c = update(t.object, tokenDifferences(p.accounts.tokens[i], t)...)
	}
	if err := p.tryImport(ctx, t); err != nil {
		return err
	}
	p.add(c, func(ctx context.Context) error {
		_, err := p.client.ImportToken(ctx, t.TokenImport)
		return command.Explain(err, "token")
	})
	return nil
}

// planExpiredToken only warns if the token has run out as planned, because a file must not start to fail
// as time passes.
func (p *planner) planExpiredToken(t token, isValid bool) error {
	if isValid {
		return errors.New("expires is in the past, but the token is still valid; raise it, or run 'broker tokens revoke " + t.Name + "'")
	}
	p.warn(fmt.Sprintf("%s of user %q expired at %s; raise its expires, or remove the entry", t.object, t.User, formatExpiry(t.Expires)))
	p.add(update(t.object), nil)
	return nil
}

// tryImport fails if the cluster has revoked the token, cannot store it, or has it with another secret or
// user. A login would show some of that too, but would count as a use.
func (p *planner) tryImport(ctx context.Context, t token) error {
	t.DryRun = true
	_, err := p.client.ImportToken(ctx, t.TokenImport)
	isInvalid := apiclient.StatusOf(err) == http.StatusBadRequest
	if isInvalid && !p.accounts.hasUser(t.User) { // an earlier step creates the user, which a broker checks last
		return nil
	}
	return command.Explain(err, "token")
}

func tokenDifferences(current core.TokenInfo, wanted token) (d differences) {
	d.compare("expires", formatExpiry(current.Expires), formatExpiry(wanted.Expires))
	if wanted.Description != "" {
		d.compare("description", strconv.Quote(current.Description), strconv.Quote(wanted.Description))
	}
	return d
}

func formatExpiry(t time.Time) string { return t.UTC().Format(time.RFC3339) }
