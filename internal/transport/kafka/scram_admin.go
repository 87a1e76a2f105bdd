package kafka

import (
	"cmp"
	"context"
	"crypto"
	"errors"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Kafka's numbers for the SCRAM mechanisms.
const scramSHA256, scramSHA512 = 1, 2

var scramHashes = map[int8]crypto.Hash{scramSHA256: crypto.SHA256, scramSHA512: crypto.SHA512}

var scramErrors = slices.Concat(aclErrors, errorMap{
	{topology.ErrNotFound, kerr.ResourceNotFound},
	{topology.ErrInvalid, kerr.UnacceptableCredential},
})

var errDuplicateUser = withCode(kerr.DuplicateResource, errors.New("the request names this user twice"))

func describeSCRAM(ctx context.Context, c *call, req *kmsg.DescribeUserSCRAMCredentialsRequest) kmsg.Response {
	var users []core.UserInfo
	var listErr error
	if c.cfg.Guard != nil {
		users, listErr = c.cfg.Core.SecurityAdmin.ListUsers(ctx, c.caller)
	}
	resp := kmsg.NewPtrDescribeUserSCRAMCredentialsResponse()
	resp.ErrorCode, resp.ErrorMessage = scramErrors.describe(listErr)
	var names tally
	for _, u := range req.Users {
		names.add(u.Name)
	}
	byName := map[string]core.UserInfo{}
	for _, u := range users {
		if byName[u.Name] = u; len(req.Users) == 0 {
			names.add(u.Name)
		}
	}
	for _, name := range names.order {
		u, exists := byName[name]
		err := listErr
		switch {
		case err != nil:
		case names.count[name] > 1:
			err = errDuplicateUser
		case !exists:
			err = fmt.Errorf("stored user %w", topology.ErrNotFound)
		}
		result := kmsg.DescribeUserSCRAMCredentialsResponseResult{User: name}
		result.ErrorCode, result.ErrorMessage = scramErrors.describe(err)
		for _, info := range []kmsg.DescribeUserSCRAMCredentialsResponseResultCredentialInfo{
			{Mechanism: scramSHA256, Iterations: int32(u.SHA256Iterations)}, {Mechanism: scramSHA512, Iterations: int32(u.SHA512Iterations)},
		} {
			if err == nil && info.Iterations > 0 {
				result.CredentialInfos = append(result.CredentialInfos, info)
			}
		}
		resp.Results = append(resp.Results, result)
	}
	return resp
}

// alterSCRAM permits one change per user, as Kafka does.
func alterSCRAM(ctx context.Context, c *call, req *kmsg.AlterUserSCRAMCredentialsRequest) kmsg.Response {
	var names tally
	mechanisms, upserts := map[string]int8{}, map[string]*kmsg.AlterUserSCRAMCredentialsRequestUpsertion{}
	for _, d := range req.Deletions {
		names.add(d.Name)
		mechanisms[d.Name] = d.Mechanism
	}
	for _, u := range req.Upsertions {
		names.add(u.Name)
		mechanisms[u.Name], upserts[u.Name] = u.Mechanism, &u
	}
	denied := c.authorizeAccountChange(core.OpAlter)
	apply := func(name string) error {
		accounts, hash, u := c.cfg.Core.SecurityAdmin, scramHashes[mechanisms[name]], upserts[name]
		switch {
		case denied != nil || ctx.Err() != nil:
			return cmp.Or(denied, ctx.Err())
		case names.count[name] > 1:
			return errDuplicateUser
		case hash == 0:
			return kerr.UnsupportedSaslMechanism
		case u == nil:
			return accounts.DeleteSCRAM(ctx, c.caller, name, hash)
		}
		return accounts.PutSCRAM(ctx, c.caller, name, core.SCRAMCredential{Hash: hash, Iterations: int(u.Iterations), Salt: u.Salt, SaltedPassword: u.SaltedPassword})
	}
	resp := kmsg.NewPtrAlterUserSCRAMCredentialsResponse()
	for _, name := range names.order {
		code, message := scramErrors.describe(apply(name))
		resp.Results = append(resp.Results, kmsg.AlterUserSCRAMCredentialsResponseResult{User: name, ErrorCode: code, ErrorMessage: message})
	}
	return resp
}

// authorizeAccountChange lets a denial take precedence over the errors in a request, as in Kafka.
// Core checks the permission again.
func (c *call) authorizeAccountChange(op core.Operation) error {
	if c.cfg.Guard == nil {
		return errAuthOff
	}
	return c.cfg.Guard.Authorizer.Authorize(c.caller, op, core.ResourceCluster, "")
}

// tally counts names, and keeps the order in which they first appear.
type tally struct {
	order []string
	count map[string]int
}

func (t *tally) add(name string) {
	if t.count == nil {
		t.count = map[string]int{}
	}
	if t.count[name]++; t.count[name] == 1 {
		t.order = append(t.order, name)
	}
}
