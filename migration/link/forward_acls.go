package link

// The source authorizes only the link's user. So a node changes the source for its clients only while it enforces the source's ACLs, which
// each node checks for itself.

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/internal/copying"
)

// maxACLDelay is how long a node keeps forwarding although the link fails to copy a restriction.
const maxACLDelay = time.Minute

var (
	errACLsNotEnforced = copying.Stopped(errors.New("a node without the source's ACLs forwards nothing: set authorizer.class.name, and do not skip acls"))
	errACLsNotCopied   = copying.Stopped(errors.New("requests are not forwarded until the source's ACLs are copied: resolve the link's other problems"))
)

func (s *source) checkEnforcesACLs(ctx context.Context) error {
	if s.enforcesACLs() {
		return s.compareACLs(ctx)
	}
	req := &kmsg.DescribeACLsRequest{
		ResourceType: kmsg.ACLResourceTypeCluster, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
		Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny,
	}
	resp, err := req.RequestWith(ctx, s)
	if err == nil && resp.ErrorCode != kafkaproto.ErrSecurityDisabled.Num {
		return errACLsNotEnforced
	}
	return err
}

func (s *source) compareACLs(ctx context.Context) error {
	acls, err := s.readACLs(ctx, nil)
	image := s.Quorum.Image()
	l := image.Link(s.opened.Name)
	switch {
	case l == nil:
		return errACLsNotCopied
	case err != nil && s.aclDelays.isStale(s.now()):
		return copying.Stopped(wrapError("requests are not forwarded while the source's ACLs cannot be read", err))
	case err != nil:
		return err
	}
	differences := map[int64]bool{}
	allowsByDefault := s.Config.Bool("allow.everyone.if.no.acl.found")
	for i := range acls {
		differences[hashOfACL(&acls[i])] = restricts(&acls[i], allowsByDefault)
	}
	for a := range image.Rules().All() {
		hash := hashOfACL(a)
		if _, atSource := differences[hash]; atSource {
			delete(differences, hash)
		} else if _, copied := slices.BinarySearch(l.Seen, hash); copied {
			differences[hash] = a.Permission == kmsg.ACLPermissionTypeAllow
		}
	}
	return s.aclDelays.check(s.now(), differences)
}

// aclDelays tracks for how long each ACL has differed from the source's.
type aclDelays struct {
	mu        sync.Mutex
	since     map[int64]time.Time
	started   bool // a check has passed
	checkedAt time.Time
}

func (d *aclDelays) isStale(now time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return now.Sub(d.checkedAt) > maxACLDelay
}

// check takes the differing ACLs by hash, with true for those that widen access here. Before the node starts to forward, those are not
// tolerated at all, and it also waits for the others, whose clients would get fatal errors.
func (d *aclDelays) check(now time.Time, differences map[int64]bool) (err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	since := map[int64]time.Time{}
	for hash, widens := range differences {
		since[hash] = now
		if first, ok := d.since[hash]; ok {
			since[hash] = first
		}
		if overdue := now.Sub(since[hash]) > maxACLDelay; widens && overdue || !d.started && !overdue {
			err = errACLsNotCopied
		}
	}
	d.since = since
	d.checkedAt = now
	d.started = d.started || err == nil
	return err
}
