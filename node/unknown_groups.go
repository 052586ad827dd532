package node

// The DENY ACLs of all groups apply to a user whose groups could not be determined. This file shows the operator which users lose access
// for that reason alone, in the log and in the health check groups_unknown.

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/security"
)

const (
	// unknownGroupsTime is how long health names a user after its last denial.
	unknownGroupsTime    = 10 * time.Minute
	maxUnknownGroupUsers = 10_000
)

// unknownGroupDenials has the time of each user's last denial. The zero value is ready for use.
type unknownGroupDenials struct {
	mu   sync.Mutex
	last map[security.Principal]time.Time
}

// add records a denial, and reports whether it is the user's first within unknownGroupsTime.
func (d *unknownGroupDenials) add(now time.Time, who security.Principal) (first bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	last, found := d.last[who]
	if !found && len(d.last) >= maxUnknownGroupUsers {
		return false
	}
	if d.last == nil {
		d.last = map[security.Principal]time.Time{}
	}
	d.last[who] = now
	return !found || now.Sub(last) >= unknownGroupsTime
}

// users removes the expired entries, and returns as many of the others as a finding can list.
func (d *unknownGroupDenials) users(now time.Time) (names []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.last, func(_ security.Principal, last time.Time) bool { return now.Sub(last) >= unknownGroupsTime })
	for who := range d.last {
		names = append(names, who.String())
	}
	slices.Sort(names)
	return names[:min(len(names), health.MaxObjects)]
}

func (n *Node) noteUnknownGroups(who security.Principal, operation kmsg.ACLOperation, on kmsg.ACLResourceType, name string) {
	first := n.unknownGroups.add(n.o.Env.Clock.Now(), who)
	if first {
		n.log.Warn("access denied because the user's groups are unknown", "principal", who.String(), "operation", operation.String(),
			"resource", on.String()+":"+name, "remedy", "see groups_unknown in streambus cluster health")
	}
}

// rights reports whether a client may perform an operation on a resource.
type rights = func(operation kmsg.ACLOperation, on kmsg.ACLResourceType, name string) bool

// rights is broker.Rights, and notes the denials that only unknown groups cause.
func (n *Node) rights(client security.Client) rights {
	may := broker.Rights(n.o.Config, n.quorum, client)
	if !client.Groups.Incomplete() {
		return may
	}
	client.Groups = client.Groups.WithIncomplete(false)
	mayIfComplete := broker.Rights(n.o.Config, n.quorum, client)
	return func(operation kmsg.ACLOperation, on kmsg.ACLResourceType, name string) bool {
		allowed := may(operation, on, name)
		if !allowed && mayIfComplete(operation, on, name) {
			n.noteUnknownGroups(client.Principal, operation, on, name)
		}
		return allowed
	}
}
