package link

import (
	"errors"
	"fmt"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/migration/link/wire"
)

// A link's mode determines what happens to the clients of this cluster while the link is following.
const (
	modeReadable   = "readable"
	modeStandby    = "standby"
	modePaired     = "paired"
	modeForwarding = "forwarding"
)

// migrationLevel is the first streambus.version at which every broker serves opPrune, and copies all ACLs for a standby
// with filters.
const migrationLevel = 8

func (s *Service) hasMigrationLevel() bool {
	return s.Quorum.Image().Features()[controller.StreambusVersion] >= migrationLevel
}

func modeOf(l *controller.Link) string {
	switch {
	case l.Paired:
		return modePaired
	case storedOf(l).Forwarding:
		return modeForwarding
	case l.Standby:
		return modeStandby
	}
	return modeReadable
}

// setMode is the inverse of modeOf.
func setMode(l *controller.Link, settings *wire.LinkSettings, mode string) error {
	switch mode {
	case modeReadable, modeStandby, modePaired, modeForwarding:
	default:
		return fmt.Errorf("--mode takes standby, forwarding, readable or paired, not %.40q", mode)
	}
	l.Standby = mode != modeReadable
	l.Paired = mode == modePaired
	settings.Readable = !l.Standby
	settings.Forwarding = mode == modeForwarding
	return nil
}

var errPartialPair = errors.New("paired clusters copy all topics and groups, and only one serves clients: " +
	"--back cannot be combined with a filter, --rename, --readable, another --mode or --skip groups")

// requestedMode returns the mode that a link has after a request. old is the existing link, or nil. It keeps its mode
// unless the request names another, whatever the other settings are.
func requestedMode(r *request, old *controller.Link) (string, error) {
	named := r.Mode
	if r.Settings.Readable {
		if named != "" && named != modeReadable {
			return "", errors.New("--readable contradicts --mode")
		}
		named = modeReadable
	}
	switch paired := r.Back != nil || old != nil && old.Paired; {
	case paired && named != "" && named != modePaired:
		return "", errPartialPair
	case paired:
		return modePaired, nil
	case named == modePaired:
		return "", errors.New("--mode paired needs --back")
	case named != "":
		return named, nil
	case old != nil:
		return modeOf(old), nil
	}
	return "", wire.ErrModeRequired
}

// checkMode returns an error if the link's mode does not allow its settings, or if old cannot change into it.
func (s *source) checkMode(old *controller.Link) error {
	switch l := &s.opened; {
	case l.Paired && (isPartial(&s.LinkSettings) || !s.copies("groups")):
		return errPartialPair
	case l.Standby && s.Rename != "":
		return errors.New("a standby keeps the names of the source's topics: --rename needs --mode readable")
	case l.Standby && isPartial(&s.LinkSettings) && !s.hasMigrationLevel():
		return fmt.Errorf("a standby with a filter needs %s %d", controller.StreambusVersion, migrationLevel)
	case s.Forwarding && l.State != controller.LinkLeading && (s.groups != filter{} || !s.copies("groups") || !s.copies("acls")):
		return errors.New("a forwarding link copies all groups and ACLs: it cannot have a group filter, --skip groups or --skip acls")
	case s.Forwarding && !s.hasMigrationLevel(): // an older node would redirect its clients
		return fmt.Errorf("a forwarding link needs %s %d", controller.StreambusVersion, migrationLevel)
	case old == nil:
	case storedOf(old).Forwarding && !s.Forwarding:
		return errors.New("a forwarding link cannot change its mode, because its clients depend on this cluster: move them back, and delete the link")
	case s.Forwarding && !old.Standby:
		return errors.New("a readable link cannot begin to forward, because the source's groups would replace this cluster's: create the link in an empty cluster")
	case storedOf(old).Rename != s.Rename:
		return fmt.Errorf("the mirrors of link %s have the prefix %q, which can't be changed", l.Name, storedOf(old).Rename)
	case modeOf(l) != modeOf(old) && old.State != controller.LinkFollowing:
		return fmt.Errorf("link %s is %s: only a link that is still mirroring can be paired or change its mode", l.Name, old.State)
	}
	return nil
}

// noteScope reports what a link with filters leaves at the source.
func (s *source) noteScope(f *findings) {
	switch {
	case !isPartial(&s.LinkSettings):
	case s.Forwarding:
		f.note("excluded topics stay at the source, and their clients must keep its address. Their transactions and share groups must pause for the switch")
	case s.standby:
		f.note("excluded topics and groups stay at the source: after a switch, their clients need the source's address")
	case s.copies("acls"):
		f.note("a readable link with a filter or --rename copies only the ACLs of its mirrors and of single groups, without prefixes, " +
			"transactional ids or the cluster: to migrate a cluster, use --mode standby")
	}
}
