package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/skeinmq/skein/internal/core"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Kafka's quota entity types and keys. Skein limits only the byte rates of users.
const (
	entityUser, entityClientID, entityIP = "user", "client-id", "ip"
	producerRate, consumerRate           = "producer_byte_rate", "consumer_byte_rate"
)

// quotaUser returns the entity name of a principal, which is nil for the default.
func quotaUser(principal string) *string {
	if principal == core.AnyPrincipal {
		return nil
	}
	return new(strings.TrimPrefix(principal, "User:"))
}

// quotaPrincipal is the inverse of quotaUser.
func quotaPrincipal(user *string) string {
	switch {
	case user == nil:
		return core.AnyPrincipal
	case strings.HasPrefix(*user, "Cert:"), strings.HasPrefix(*user, "OIDC:"):
		return *user
	}
	return "User:" + *user
}

func describeQuotas(ctx context.Context, c *call, req *kmsg.DescribeClientQuotasRequest) kmsg.Response {
	var quotas []core.Quota
	var err error
	if c.cfg.Guard != nil {
		quotas, err = c.cfg.Core.SecurityAdmin.ListQuotas(ctx, c.caller)
	}
	resp := kmsg.NewPtrDescribeClientQuotasResponse()
	if resp.ErrorCode, resp.ErrorMessage = aclErrors.describe(cmp.Or(err, checkQuotaFilter(req.Components))); resp.ErrorCode != 0 {
		return resp
	}
	resp.Entries = []kmsg.DescribeClientQuotasResponseEntry{} // not null
	for _, q := range quotas {
		entry := kmsg.DescribeClientQuotasResponseEntry{
			Entity: []kmsg.DescribeClientQuotasResponseEntryEntity{{Type: entityUser, Name: quotaUser(q.Principal)}},
		}
		for _, v := range []kmsg.DescribeClientQuotasResponseEntryValue{
			{Key: consumerRate, Value: float64(q.FetchBytesPerSecond)}, {Key: producerRate, Value: float64(q.ProduceBytesPerSecond)},
		} {
			if v.Value > 0 {
				entry.Values = append(entry.Values, v)
			}
		}
		if len(entry.Values) > 0 && quotaFilterMatches(req, q.Principal) {
			resp.Entries = append(resp.Entries, entry)
		}
	}
	return resp
}

func checkQuotaFilter(components []kmsg.DescribeClientQuotasRequestComponent) error {
	seen := map[string]bool{}
	for _, f := range components {
		switch {
		case f.EntityType == "" || seen[f.EntityType]:
			return core.Invalid("quota filter: an entity type is empty or repeated")
		case f.EntityType != entityUser && f.EntityType != entityClientID && f.EntityType != entityIP:
			return withCode(kerr.UnsupportedVersion, fmt.Errorf("unknown entity type %.40q", f.EntityType))
		case f.MatchType < 0 || f.MatchType > kmsg.QuotasMatchTypeAny || (f.MatchType == kmsg.QuotasMatchTypeExact) != (f.Match != nil):
			return core.Invalid("quota filter: an exact match needs a name, and the other match types take none")
		}
		seen[f.EntityType] = true
	}
	if seen[entityIP] && len(seen) > 1 {
		return core.Invalid("quota filter: ip cannot be combined with other entity types")
	}
	return nil
}

func quotaFilterMatches(req *kmsg.DescribeClientQuotasRequest, principal string) bool {
	if len(req.Components) != 1 {
		return len(req.Components) == 0 && !req.Strict
	}
	f := req.Components[0]
	return f.EntityType == entityUser && (f.MatchType == kmsg.QuotasMatchTypeAny || quotaPrincipal(f.Match) == principal)
}

func alterQuotas(ctx context.Context, c *call, req *kmsg.AlterClientQuotasRequest) kmsg.Response {
	var principals tally
	for _, e := range req.Entries {
		if isUserEntity(e) {
			principals.add(quotaPrincipal(e.Entity[0].Name))
		}
	}
	denied := c.authorizeAccountChange(core.OpAlterConfigs)
	resp := kmsg.NewPtrAlterClientQuotasResponse()
	for _, e := range req.Entries {
		change, err := quotaChangeOf(e)
		if principals.count[change.Principal] > 1 {
			err = core.Invalid("quota entity: the request names it twice")
		}
		if err = cmp.Or(denied, err, ctx.Err()); err == nil {
			change.ValidateOnly = req.ValidateOnly
			err = c.cfg.Core.SecurityAdmin.ChangeQuota(ctx, c.caller, change)
		}
		var result kmsg.AlterClientQuotasResponseEntry
		result.ErrorCode, result.ErrorMessage = aclErrors.describe(err)
		for _, part := range e.Entity {
			result.Entity = append(result.Entity, kmsg.AlterClientQuotasResponseEntryEntity{Type: part.Type, Name: part.Name})
		}
		resp.Entries = append(resp.Entries, result)
	}
	return resp
}

func isUserEntity(e kmsg.AlterClientQuotasRequestEntry) bool {
	return len(e.Entity) == 1 && e.Entity[0].Type == entityUser
}

var errQuotaEntity = withCode(kerr.InvalidRequest, errors.New("quotas apply to users, not to client IDs or addresses; set the quota on the user alone"))

// quotaChangeOf rejects a limit that would have no effect.
func quotaChangeOf(e kmsg.AlterClientQuotasRequestEntry) (change core.QuotaChange, _ error) {
	if !isUserEntity(e) {
		return change, errQuotaEntity
	}
	change.Principal = quotaPrincipal(e.Entity[0].Name)
	rates := map[string]**int64{producerRate: &change.ProduceBytesPerSecond, consumerRate: &change.FetchBytesPerSecond}
	for _, op := range e.Ops {
		switch rate := rates[op.Key]; {
		case rate == nil && op.Remove: // it was never set
		case rate == nil:
			return change, core.Invalid("quota %.40q: only %s and %s are supported", op.Key, producerRate, consumerRate)
		case *rate != nil:
			return change, core.Invalid("quota %s: the request names it twice", op.Key)
		case op.Remove:
			*rate = new(int64)
		case op.Value < 1 || op.Value > math.MaxInt64 || op.Value != math.Trunc(op.Value):
			return change, core.Invalid("quota %s: must be a whole number greater than 0", op.Key)
		case op.Value == math.MaxInt64: // the float is 2^63
			*rate = new(int64(math.MaxInt64))
		default:
			*rate = new(int64(op.Value))
		}
	}
	return change, nil
}
