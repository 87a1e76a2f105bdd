package groupmachine

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"strings"

	"github.com/skeinmq/skein/internal/base/fair"
)

// Group state is charged to two pools, so that what accumulates cannot block what comes and goes:
//
//   - Groups and their offsets count toward Config.MaxBytes of their Machine.
//   - Members and assignments count toward Config.Members, which all machines of a broker share.
//
// In each pool a group is charged to the principal that last enlarged it. Only growth is checked,
// so stored state of any size loads and keeps working. The size of a group includes an allowance
// for members, and the size of an offset one for metadata and for its place in an assignment. An
// existing group therefore rebalances and commits even when both pools are full.

// Estimated memory of each kind of entry, without its variable-length fields.
const (
	groupOverhead  = 768 + memberAllowance
	memberOverhead = 512
	offsetOverhead = 160 + metadataAllowance + assignmentAllowance

	memberAllowance     = 2048 // per group
	assignmentAllowance = 16   // per offset
	metadataAllowance   = 32   // per offset; enough for Kafka Streams
)

// maxInherited is the largest inherited state that still gets a reserve. It covers the fullest shard
// that a log can hold.
const maxInherited = 96 << 20

// owners names the principals that a group is charged to. "" is anonymous or unknown.
type owners struct {
	Owner       string `json:"owner,omitempty"`
	MemberOwner string `json:"memberOwner,omitempty"`
	Client      string `json:"client,omitempty"` // the ownerName of an anonymous Owner
}

// holder returns the ownerName that the group and its offsets are charged to.
func (o owners) holder() string { return cmp.Or(o.Owner, o.Client) }

// anonymousPrefix starts the names of anonymous holders. No principal can contain it.
const anonymousPrefix = "\x00"

// ownerName returns the name that a client's groups are charged to. Anonymous clients are told
// apart by their address and client id.
func ownerName(principal, host, clientID string) string {
	if principal != "" || host == "" {
		return principal
	}
	return fmt.Sprintf("%s%s %08x", anonymousPrefix, host, crc32.ChecksumIEEE([]byte(clientID)))
}

// addressOf returns the name under which all anonymous clients at the owner's address are counted.
func addressOf(owner string) (address string, anonymous bool) {
	if owner != "" && !strings.HasPrefix(owner, anonymousPrefix) {
		return owner, false
	}
	address, _, _ = strings.Cut(owner, " ")
	return address, true
}

// charge is a number of bytes in one pool.
type charge struct {
	holder string
	bytes  int
}

// Pool identifies the pool that has rejected a request.
type Pool string

// The pools, as their metrics name them.
const (
	GroupPool  Pool = "kafka_group_bytes"
	MemberPool Pool = "kafka_member_bytes"
)

// Bytes returns the estimated memory of all groups and their offsets.
func (m *Machine) Bytes() int { return m.bytes }

// Owner returns the principal or anonymous client that a group's offsets are charged to.
func (m *Machine) Owner(name string) string { return cmp.Or(m.groups[name], &group{}).holder() }

// inherit keeps the reserve open if the loaded state is larger than the limit permits, because it was
// written under a higher one.
func (m *Machine) inherit() {
	if int64(m.bytes) > fair.Bound(m.metadataLimit()) && m.bytes <= maxInherited {
		m.inherited = m.bytes - m.cfg.MaxBytes
	}
}

// metadataLimit is the limit for longer metadata on partitions that a group already has.
func (m *Machine) metadataLimit() int64 { return int64(m.cfg.MaxBytes + m.cfg.MaxBytes/16) }

// admits reports whether principal may enlarge g, which may be new, and be charged for all of it.
// onlyMetadata means that g gains no partitions.
func (m *Machine) admits(g *group, principal string, growth int, onlyMetadata bool) bool {
	size := int64(g.stored.bytes + growth)
	limit, weight := int64(m.cfg.MaxBytes), size
	if onlyMetadata {
		limit, weight = m.metadataLimit(), int64(growth)
	}
	others := int64(m.bytes - m.inherited - g.stored.bytes)
	address, anonymous := addressOf(principal)
	held := int64(m.held[address])
	var ok bool
	if holder, _ := addressOf(g.stored.holder); holder == address {
		ok = fair.Allows(limit, int64(m.bytes-m.inherited), held, int64(growth))
	} else {
		ok = fair.Allows(limit, others, held, size)
	}
	if !ok && anonymous {
		// The address has used its share, but many clients may be behind it. Their small groups get a
		// third of the reserve, and another third if their client id holds little. A client can choose
		// its id, so the last third is only for other addresses.
		third := (fair.Bound(limit) - limit) / 3
		ceiling := limit + third
		if int64(m.held[principal]) <= third {
			ceiling += third
		}
		ok = others+size <= limit || others+size+8*weight <= ceiling
	}
	if !ok {
		m.cfg.Rejected(GroupPool, strings.TrimPrefix(address, anonymousPrefix))
	}
	return ok
}

// admitsImport is admits for a link or a restore. Those bring the groups of all principals of their
// source, so they may fill the shard as far as those could together.
func (m *Machine) admitsImport(growth int) bool {
	ok := int64(m.bytes-m.inherited+growth) <= fair.Bound(m.metadataLimit())
	if !ok {
		m.cfg.Rejected(GroupPool, "")
	}
	return ok
}

// admitsMembers reports whether principal may enlarge the members of g, which may be new, and be
// charged for all of them.
func (m *Machine) admitsMembers(g *group, principal string, growth int) bool {
	if growth <= 0 {
		return true
	}
	if g.memberBytes+growth > maxMemberBytes {
		return false
	}
	wanted := g.memberCharge(principal, g.memberBytes+growth)
	if wanted.holder == g.members.holder {
		wanted.bytes -= g.members.bytes
	}
	ok := m.cfg.Members.Allows(wanted.holder, int64(wanted.bytes))
	if !ok {
		m.cfg.Rejected(MemberPool, principal)
	}
	return ok
}

// memberCharge returns the charge for members of the given size. An anonymous group is its own
// holder, under a name that no principal can have.
func (g *group) memberCharge(principal string, size int) charge {
	principal = cmp.Or(principal, anonymousPrefix+g.name)
	return charge{principal, max(0, size-memberAllowance-assignmentAllowance*len(g.offsets))}
}

// usedBy records a successful request. Besides growth, use by an authenticated principal transfers
// a group without an authenticated owner, such as one that was stored before owners were.
func (g *group) usedBy(principal string, enlarged bool) {
	switch _, anonymous := addressOf(principal); {
	case anonymous && (enlarged || g.holder() == ""):
		g.Owner, g.Client = "", principal
	case !anonymous && (enlarged || g.Owner == ""):
		g.Owner, g.Client = principal, ""
	}
	g.recharge()
}

// recount updates the memory estimates after a change to the members.
func (g *group) recount() {
	g.memberBytes = len(g.invited)*memberOverhead + g.consumers.Bytes()
	for _, mb := range g.Members {
		g.memberBytes += mb.size()
	}
	g.recharge()
}

// recharge brings both pools up to date with the size and the owners of g.
func (g *group) recharge() {
	g.setCharges(charge{g.holder(), groupOverhead + len(g.name) + g.offsetBytes}, g.memberCharge(g.MemberOwner, g.memberBytes))
}

func (g *group) setCharges(stored, members charge) {
	m := g.machine
	if stored != g.stored {
		m.bytes += stored.bytes - g.stored.bytes
		m.inherited = min(m.inherited, max(0, m.bytes-m.cfg.MaxBytes))
		m.addHeld(g.stored.holder, -g.stored.bytes)
		m.addHeld(stored.holder, stored.bytes)
	}
	if members != g.members {
		m.cfg.Members.Charge(members.holder, int64(members.bytes))
		m.cfg.Members.Release(g.members.holder, int64(g.members.bytes))
	}
	g.stored, g.members = stored, members
}

func (m *Machine) addHeld(principal string, bytes int) {
	if address, _ := addressOf(principal); address != principal {
		m.addHeld(address, bytes)
	}
	if m.held[principal] += bytes; m.held[principal] == 0 {
		delete(m.held, principal)
	}
}
