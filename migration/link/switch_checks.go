package link

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/migration/link/wire"
)

// checkSwitch finds what the switchover of an unpaired link would leave behind or hand over wrongly, although the link
// has copied all that it can. It changes nothing. Its objections can be overridden, unlike those of checkReady and
// drain, which concern the copy itself.
func (s *source) checkSwitch(ctx context.Context, l *controller.Link) *findings {
	f := &findings{}
	if s.copies("groups") {
		f.object(s.checkMembers(ctx))
	}
	if s.Forwarding {
		f.object(s.checkDirectProducers(ctx))
		f.object(s.checkCoordinatorLimits(ctx, f))
		f.object(s.checkSourceRelease(ctx))
		f.object(s.checkLostTopics())
	}
	if l.Standby || len(storedOf(l).Progress.Users.Hashes) > 0 {
		s.compareUsers(ctx, l, f)
	}
	f.object(s.checkAuthorizer(ctx, l))
	f.object(s.checkRegistry(ctx))
	f.object(s.checkHiddenTopics(ctx, f))
	if len(s.Skip) > 0 {
		f.note("neither copied nor checked, because of --skip: %s", strings.Join(s.Skip, ", "))
	}
	if s.copiesOffsets() && !s.prunesOffsets() {
		f.note("offsets that were deleted at the source are kept here")
	}
	if pruned, err := s.pruneEverywhere(ctx, true); err != nil {
		f.note("%v", summary(lines(err))) // drain retries, and fails if the error persists
	} else if len(pruned) > 0 {
		f.note("a switch deletes the offsets that the source lacks, of the groups %s: --exclude-groups keeps them", listOf(pruned))
	}
	s.noteScope(f)
	s.checkExclusions(ctx, &request{}, f)
	s.noteLocalACLs(l, f)
	if p, err := s.planTopics(ctx); err != nil {
		f.object(err)
	} else {
		p.noteOmitted(f)
	}
	return f
}

// noteLocalACLs lists the ACLs of a standby that did not come from the source.
func (s *source) noteLocalACLs(l *controller.Link, f *findings) {
	image := s.Quorum.Image()
	l = image.Link(l.Name) // Seen must be as recent as the ACLs
	if l == nil || !l.Standby || !s.copies("acls") {
		return
	}
	var principals []string
	for a := range image.Rules().All() {
		if _, copied := slices.BinarySearch(l.Seen, hashOfACL(a)); !copied {
			principals = append(principals, a.Principal)
		}
	}
	if len(principals) > 0 {
		f.note("this cluster has ACLs that the source lacks, for %s: review them with `streambus acl list`", listOf(principals))
	}
}

// remainingTimeout limits how long `link describe` waits for the source.
const remainingTimeout = 5 * time.Second

// A link counts as caught up within the defaults of --hold and --max-lag.
const (
	readyLag     = 5 * time.Second
	readyRecords = 100_000
)

// remaining returns the objections that the switchover of a standby would meet now, and its notes.
func (s *source) remaining(ctx context.Context, l *controller.Link, all *report) *wire.LinkSwitchStatus {
	ctx, cancel := context.WithTimeout(ctx, remainingTimeout)
	defer cancel()
	f := &findings{}
	lag := all.lag()
	switch {
	case lag.Stalled > 0 && lag.Stalled == lag.Partitions: // the source may be down, and describe must not wait for it
	case l.Paired:
		f.object(s.checkUsers(ctx))
	case s.Forwarding:
		f = s.checkSwitch(ctx, l)
	default:
		f = s.checkSwitch(ctx, l)
		f.object(s.recentWrites(ctx, all, recentPeriod))
	}
	if ctx.Err() != nil {
		f = &findings{}
		f.object(fmt.Errorf("the source could not be checked within %v: run `link switch --dry-run`", remainingTimeout))
	}
	if lag.Stalled > 0 {
		f.object(fmt.Errorf("%d partitions are not being copied: see their errors in `link describe`", lag.Stalled))
	}
	if lag.RecordsBehind > 0 && lag.SecondsBehind > readyLag.Seconds() || lag.RecordsBehind > readyRecords {
		f.object(fmt.Errorf("%d records are not copied yet: wait until the link has caught up", lag.RecordsBehind))
	}
	if len(all.Problems) > 0 || all.unreachable != nil {
		f.object(errors.New("the link has problems: resolve them"))
	}
	return &wire.LinkSwitchStatus{Remaining: append([]string{}, f.objections...), Notes: f.notes}
}
