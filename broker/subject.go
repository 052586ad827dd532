package broker

import (
	"net/netip"
	"strings"
	"sync/atomic"

	"github.com/streambus/streambus/security"
)

// subject is the ACL state of one connection's principal. It caches decisions, because most clients use the same few
// topics repeatedly, and searching the ACLs of a large cluster causes CPU cache misses. When the ACLs change, the
// connection gets a new subject. It is safe for concurrent use.
type subject struct {
	*security.Subject
	of      *security.Principal
	groups  security.Groups
	address netip.Addr
	// ifComplete is set if groups is incomplete. It decides as if the user had no further groups.
	ifComplete *security.Subject
	decided    [32]atomic.Pointer[decision]
}

type decision struct {
	need     permission
	resource string
	allowed  bool
}

// allows reports whether the connection has a permission on a resource.
func (s *subject) allows(need permission, resource string) bool {
	slot := &s.decided[slotOf(need, resource)%uint(len(s.decided))]
	known := slot.Load()
	if known != nil && known.need == need && known.resource == resource {
		return known.allowed
	}
	allowed := s.Allows(s.address, need.operation, need.resource, resource)
	// A slot keeps its first decision, so that a client with many topics does not cause an allocation per request.
	if known == nil && len(resource) <= maxNameBytes {
		slot.Store(&decision{need, strings.Clone(resource), allowed})
	}
	return allowed
}

// allowsIfComplete reports, after a denial, whether incomplete groups are its only reason.
func (s *subject) allowsIfComplete(need permission, resource string) bool {
	return s.ifComplete != nil && s.ifComplete.Allows(s.address, need.operation, need.resource, resource)
}

// slotOf is a cheap hash of the operation, the name's length and its last three bytes.
func slotOf(need permission, resource string) uint {
	h := uint(need.operation) + uint(len(resource))*3
	for i := max(0, len(resource)-3); i < len(resource); i++ {
		h = h*5 + uint(resource[i])
	}
	return h
}
